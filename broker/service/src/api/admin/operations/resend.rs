//! Delivers one stored message again, or all that match a selection.

use std::sync::Arc;

use futures::future::join_all;
use gateway_core::run_blocking;
use proto::admin::message_count::Kind;
use proto::admin::{self, MessageCount, MessageCursor, OperationCursor, Selection};
use proto::operation::add_count;
use proto::{ConsumerGroup, Filter, Queue, QueueId, QueueOffset, Timestamp, Topic};

use super::Run;
use super::pace::Pace;
use crate::api::admin::queries::end;
use crate::machine::dead_letters::ResendMessage;
use crate::machine::{EntryKind, Rejection};
use crate::operations::MessageQuery;
use crate::operations::queries::Browse;
use crate::replica::error::store;
use crate::replica::{Error, SubscriptionKey};

pub(super) type Place = (Queue, QueueOffset);

impl Run<'_> {
    pub(super) async fn resend(&mut self, resend: admin::ResendMessage) -> Result<(), Error> {
        let group: ConsumerGroup = resend.group.parse()?;
        let topic: Topic = resend.topic.parse()?;
        self.broker.dead_letters.check_resend(&group, &topic, self.deadline).await?;

        if let Some(selection) = resend.selection {
            return self.resend_matches(&group, &topic, selection, resend.rate).await;
        }

        let queue = QueueId(resend.queue_id);
        let offset = QueueOffset(resend.offset);
        let held = self.broker.view().queue_range(&topic, queue)?;
        if !held.contains(&offset) {
            return Err(Rejection::OffsetOutOfRange { min: held.start, max: held.end }.into());
        }
        let place = (Queue { topic: topic.clone(), id: queue }, offset);
        self.resend_all(&group, &topic, vec![place]).await.map(drop)
    }

    async fn resend_matches(
        &mut self,
        group: &ConsumerGroup,
        topic: &Topic,
        mut selection: Selection,
        rate: u32,
    ) -> Result<(), Error> {
        // Without a fixed end, it would go on with the messages that are sent meanwhile.
        let view = self.broker.view();
        let newest = self.cursor.end.unwrap_or(view.log_time().0 + 1);
        selection.until_ms = end(selection.until_ms).0.min(newest);
        let bounded = OperationCursor { end: Some(newest), ..Default::default() };
        self.outcome.start = Some(bounded.clone());

        let mut cursor = self.cursor.message.take();
        let mut pace = Pace::new(if self.is_plan { 0 } else { rate });
        while pace.has_time() {
            let request = browse(topic, &selection, cursor, pace.step())?;
            let page = self.broker.queries.browse(request, self.deadline).await?;

            let mut originals = Vec::new();
            for (id, entry, _) in page.found {
                let queue = Queue { topic: topic.clone(), id };
                let offset = entry.offset;
                let kind = view.read(|state| state.entry_kind(&queue, offset));
                if kind.map_err(|error| store(&error))? == Some(EntryKind::Original) {
                    originals.push((queue, offset));
                }
            }
            let resent = self.resend_all(group, topic, originals).await?;
            pace.after(resent).await;

            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
        }

        self.outcome.next = Some(OperationCursor { message: cursor, ..bounded });
        Ok(())
    }

    /// Keeps their order, because it proposes them in it. Returns their number.
    async fn resend_all(
        &mut self,
        group: &ConsumerGroup,
        topic: &Topic,
        places: Vec<Place>,
    ) -> Result<u64, Error> {
        let broker = self.broker;
        let resend = |(Queue { topic, id }, offset): Place| ResendMessage {
            group: group.clone(),
            topic,
            queue: id,
            offset,
        };
        let resends: Vec<_> =
            self.leave_unwanted(group, topic, places).await.into_iter().map(resend).collect();

        // An offloaded message may be fetched before it is proposed, so it goes alone.
        let is_local = |ResendMessage { topic, queue, offset, .. }: &ResendMessage| {
            broker.view().read(|state| state.offloaded(topic, *queue, *offset).is_none())
        };
        let batches: Vec<_> = resends.chunk_by(|a, b| is_local(a) && is_local(b)).collect();

        for batch in batches {
            let mut calls = Vec::new();
            for resend in if self.is_plan { &[] } else { batch } {
                calls.push(broker.dead_letters.resend_message(resend.clone(), self.deadline));
            }
            let mut failures = join_all(calls).await;
            failures.retain(Result::is_err);

            let done = (batch.len() - failures.len()) as u64;
            self.outcome.add_effect(Kind::Resent, topic.as_str(), group.as_str(), done);
            failures.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(resends.len() as u64)
    }

    /// Returns the [`Self::wanted`] messages, and counts the others as staying.
    pub(super) async fn leave_unwanted(
        &mut self,
        group: &ConsumerGroup,
        target: &Topic,
        places: Vec<Place>,
    ) -> Vec<Place> {
        let all = places.len();
        let wanted = self.wanted(group, target, places).await;

        let unwanted = MessageCount {
            kind: Kind::Unwanted.into(),
            topic: target.to_string(),
            group: group.to_string(),
            count: (all - wanted.len()) as u64,
        };
        add_count(&mut self.outcome.staying, unwanted);
        wanted
    }

    /// Leaves out the messages that every connected member of the consumer group would skip in
    /// `target`.
    pub(super) async fn wanted(
        &self,
        group: &ConsumerGroup,
        target: &Topic,
        mut places: Vec<Place>,
    ) -> Vec<Place> {
        let key = SubscriptionKey { group: group.clone(), topic: target.clone() };
        let filters = self.broker.rollouts.present_filters(&key);
        let takes_all = |filter: &Filter| matches!(filter, Filter::Tags(tags) if tags.is_all());
        if filters.is_empty() || filters.iter().any(takes_all) {
            return places;
        }

        let ops = Arc::clone(&self.broker.dead_letters);
        run_blocking(move || {
            places.retain(|(queue, offset)| !ops.is_rejected(&filters, &key.topic, queue, *offset));
            places
        })
        .await
    }
}

/// The request for up to `max` matches after `cursor`, oldest first.
pub(super) fn browse(
    topic: &Topic,
    selection: &Selection,
    cursor: Option<MessageCursor>,
    max: usize,
) -> Result<Browse, Error> {
    let sql = (!selection.sql.is_empty()).then(|| selection.sql.parse()).transpose()?;
    let key = (!selection.key.is_empty()).then(|| MessageQuery::Key(selection.key.clone()));

    Ok(Browse {
        topic: topic.clone(),
        queue: None,
        stored: Timestamp(selection.from_ms)..end(selection.until_ms),
        tags: selection.tags.parse()?,
        sql: sql.map(|expression| Filter::Sql(Arc::new(expression))),
        body: String::new(),
        identifiers: Vec::from_iter(key),
        oldest_first: true,
        cursor,
        max,
        as_stored: true,
    })
}
