//! The admin RPCs that scan and import messages, and read pending ones.

use std::sync::Arc;

use proto::admin::{
    BrowsedMessage, ImportMessagesRequest, ImportMessagesResponse, PendingMessage,
    ReadPendingRequest, ReadPendingResponse, ScanMessagesRequest, ScanMessagesResponse,
};
use proto::{Filter, Queue, QueueId, Timestamp, Topic, TransactionId};

use super::local::deadline;
use super::queries::{end, location, most};
use crate::machine::{EntryKind, QuotaTarget, TimerId};
use crate::operations::queries::{Browse, Content, Pending};
use crate::operations::send::Imports;
use crate::operations::{Broker, MessageQuery};
use crate::replica::Error;
use crate::replica::error::store;

/// Stands in `BrowsedMessage.only_for_group` for a consumer group whose name the state has lost.
const DELETED_GROUP: &str = "(deleted)";

pub(super) async fn scan(
    broker: &Broker,
    request: ScanMessagesRequest,
) -> Result<ScanMessagesResponse, Error> {
    let query = request.query.unwrap_or_default();
    let topic: Topic = query.topic.parse()?;
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    let id = given(query.message_id).map(MessageQuery::Id);
    let sql = given(request.sql).map(|sql| sql.parse());
    let browse = Browse {
        topic: topic.clone(),
        queue: query.queue_id.map(QueueId),
        stored: Timestamp(query.from_ms)..end(query.until_ms),
        tags: query.tags.parse()?,
        sql: sql.transpose()?.map(|expression| Filter::Sql(Arc::new(expression))),
        body: query.body,
        identifiers: id.into_iter().chain(given(query.key).map(MessageQuery::Key)).collect(),
        oldest_first: request.oldest_first,
        cursor: query.before,
        max: most(query.max),
        as_stored: request.as_stored,
    };
    let page = broker.queries.browse(browse, deadline()).await?;
    let mut response =
        ScanMessagesResponse { next: page.next, marks_copies: true, ..Default::default() };

    for (id, entry, content) in page.found {
        let queue = Queue { topic: topic.clone(), id };
        let kind = broker.view().read(|state| state.entry_kind(&queue, entry.offset));
        // An entry that has expired since it was read could pass for an original.
        let Some(kind) = kind.map_err(|error| store(&error))? else { continue };

        let mut message = BrowsedMessage {
            is_copy: kind != EntryKind::Original,
            only_for_group: match kind {
                EntryKind::Original | EntryKind::CopyForAll => String::new(),
                EntryKind::CopyFor(group) => group.to_string(),
                EntryKind::CopyForNobody => DELETED_GROUP.to_owned(),
            },
            dead_letter: broker.dead_letters.dead_letter_info(&queue, entry.offset)?,
            ..Default::default()
        };
        let stored = message.stored.insert(location(broker.name(), id, &entry));
        match content {
            Content::Stored(bytes) => message.encoded = Some(bytes),
            Content::Decoded(decoded) => {
                let (decoded, mut parts) = *decoded;
                stored.message = Some(decoded);
                parts.compressed.take_if(|_| !request.with_compressed);
                parts.add_to(&mut message);
            }
        }
        response.messages.push(message);
    }
    Ok(response)
}

pub(super) async fn import(
    broker: &Broker,
    request: ImportMessagesRequest,
) -> Result<ImportMessagesResponse, Error> {
    let topic: Topic = request.topic.parse()?;
    let import = broker.send.check_import(&topic, request.messages, deadline()).await?;
    let mut response = ImportMessagesResponse::default();
    if request.dry_run {
        response.known = broker.queries.known_ids(topic.clone(), import.ids(), deadline()).await?;
        response.has_offloaded = broker.view().read(|state| {
            state.catalog.topics.id(&topic).is_some_and(|id| !state.tier.cold(id).is_empty())
        });
    } else {
        let store =
            broker.send.import(&topic, import, &request.nonce, request.skip_conflicts, deadline());
        let Imports { stored, conflicts } = store.await?;
        response.stored = stored;
        response.conflicts = conflicts;
    }

    let quota = broker.view().read(|state| state.quota(&QuotaTarget::Topic(topic)));
    response.quota_messages_per_second = quota.messages_per_second;
    response.quota_bytes_per_second = quota.bytes_per_second;
    Ok(response)
}

pub(super) async fn read_pending(
    broker: &Broker,
    request: ReadPendingRequest,
) -> Result<ReadPendingResponse, Error> {
    let mut wanted = Vec::new();
    for id in &request.transaction_ids {
        let id: TransactionId = id.parse()?;
        if id.broker != *broker.name() {
            return Err(Error::ForeignTransaction("broker"));
        }
        wanted.push(Pending::Half(id.number));
    }
    wanted.extend(request.timers.iter().map(|place| {
        Pending::Timer(TimerId { due: Timestamp(place.due_ms), number: place.number })
    }));
    let topic = request.topic.parse()?;
    let max_body = most(request.max_body_bytes);
    let found = broker.queries.read_pending(topic, wanted, max_body, deadline()).await?;
    let mut response = ReadPendingResponse::default();
    for found in found {
        let mut pending = PendingMessage::default();
        if let Some((message, body_bytes)) = found {
            pending.message = Some(message);
            pending.body_bytes = body_bytes.try_into().unwrap_or(u32::MAX);
        }
        response.messages.push(pending);
    }
    Ok(response)
}
