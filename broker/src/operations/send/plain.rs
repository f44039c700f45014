//! Stores the plain messages that this node's own gateway has validated and encoded.

use std::time::Instant;

use futures::{future::maybe_done, poll};
use gateway::{capacity::Lease, local::PlainAppend};
use proto::{Queue, QueueOffset, remoting::PlainMessage, v2::MessageType};

use super::{SendOps, append::check_writable, classic::LMQ_PREFIX};
use crate::machine::base::level;
use crate::machine::{Append, Command, NewMessage, Outcome, Quota, QuotaTarget};
use crate::operations::messages::id_hash;
use crate::replica::{Error, unexpected};

impl SendOps {
    /// Whether [`Self::classic_sends`] would do nothing but append plain messages to this queue.
    pub(crate) fn accepts_plain(
        &self,
        Queue { topic, id }: &Queue,
        client_id: &dyn Fn() -> String,
        largest_body: usize,
    ) -> bool {
        if !self.replica.role.borrow().is_leader()
            || largest_body > self.replica.classic_settings.max_message_size
            || topic.as_str().starts_with(LMQ_PREFIX)
        {
            return false;
        }
        let (is_open, has_quotas) = self.view.read(|state| {
            let is_open = state.level() >= level::CLASSIC
                && state
                    .catalog
                    .options_of_topic(topic)
                    .is_none_or(|it| it.static_queues.is_none())
                && state.topic(topic).is_some_and(|known| {
                    let config = known.config();
                    id.0 < config.queues
                        && config.accepts != [MessageType::Lite]
                        && check_writable(topic, config).is_ok()
                });
            (is_open, !state.catalog.quotas.0.is_empty())
        });
        let is_limited = |target| self.view.read(|state| state.quota(&target)) != Quota::default();
        let is_limited = has_quotas
            && (is_limited(QuotaTarget::Topic(topic.clone()))
                || client_id().parse().is_ok_and(|id| is_limited(QuotaTarget::Client(id))));
        is_open && !is_limited
    }

    /// Proposes one command for each queue, all in the first poll. Returns the offset and the ticket
    /// of each message.
    pub(crate) async fn append_plain(
        &self,
        appends: &[PlainAppend<'_>],
        deadline: Instant,
    ) -> Vec<Result<Vec<(QueueOffset, u64)>, Error>> {
        self.clients.classic_traffic.sent();
        let mut proposals = Vec::with_capacity(appends.len());
        // `join_all` may yield before it has polled each of many futures.
        let propose = async {
            for append in appends {
                let mut proposal = Box::pin(maybe_done(async move {
                    let (parts, _lease) = self.plain_command(append)?;
                    Ok(self.plain_result(append, self.replica.submit(parts, deadline).await?))
                }));
                _ = poll!(proposal.as_mut());
                proposals.push(proposal);
            }
        };
        self.replica.group.together(propose).await;
        let mut results = Vec::with_capacity(appends.len());
        for mut proposal in proposals {
            proposal.as_mut().await;
            results.extend(proposal.as_mut().take_output());
        }
        results
    }

    fn plain_command(&self, append: &PlainAppend<'_>) -> Result<(Vec<bytes::Bytes>, Lease), Error> {
        let new = |message: &&PlainMessage| NewMessage {
            tag_hash: message.tag_hash,
            key_hashes: [&message.key_hashes[..], &[id_hash(message.id())]].concat(),
            dedupe: Some(message.nonce),
            bytes: message.bytes.clone(),
        };
        let (found, max) = (append.messages.len(), Append::MAX_MESSAGES);
        if found > max {
            return Err(Error::TooManyEntries { found, max });
        }
        let Queue { topic, id: queue } = append.queue.clone();
        let messages = append.messages.iter().map(new).collect();
        let parts = Command::Append(Append { topic, queue, messages }).encode();
        let lease = self.admit(&parts[1..])?;
        Ok((parts, lease))
    }

    fn plain_result(&self, append: &PlainAppend<'_>, outcome: Outcome) -> Vec<(QueueOffset, u64)> {
        let Outcome::Appended { messages: placed, .. } = outcome else { unexpected(&outcome) };
        let PlainAppend { queue, messages, .. } = append;
        assert_eq!(placed.len(), messages.len(), "one place for each message");
        let bytes = messages.iter().map(|message| message.bytes.len()).sum();
        let bodies = messages.iter().map(|message| message.body_len);
        self.replica.metrics.sent_in(
            messages.len(),
            (&queue.topic, MessageType::Normal),
            bytes,
            bodies,
        );
        let ticket = self.view.read(|state| state.tickets(&queue.topic, queue.id));
        placed.iter().map(|place| (place.offset, ticket(place.offset))).collect()
    }
}
