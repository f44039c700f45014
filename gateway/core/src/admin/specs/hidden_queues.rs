//! Refuses queue counts that would hide unread messages from consumers.
//!
//! A read count hides the queues beyond it. So it must not fall below a queue with unread messages,
//! nor below the write count, unless the request has `hide_unread`.

use std::collections::BTreeSet;

use futures::{FutureExt as _, future::BoxFuture, future::join_all};
use proto::{
    BrokerName, Topic,
    acl::{Actions, HIDDEN_GROUP},
    admin::{
        Error, MessageCount, PreviewDeletionRequest, QueueIds, TopicHost, TopicSpec,
        error::{Cause, Fate},
        message_count::Kind,
    },
    users::Permission,
};

use super::{layout::Layout, write::Mode};
use crate::{
    Caller,
    admin::{AdminFanout, calls, queue_counts::Counts},
};

/// A refusal names at most this many counts of unread messages.
const NAMED_COUNTS: usize = 5;
const OVERRIDE: &str = "hide them with --hideUnread of RaftMQ's mqadmin";

/// The queues of one broker group that a change takes away from consumers.
pub(super) struct Hidden {
    broker: BrokerName,
    queues: QueueIds,
    /// The write count after the change.
    write: u32,
}

impl AdminFanout {
    /// Returns the queues that the change hides, none of which has an unread message now.
    pub(super) async fn check_hidden_queues(
        &self,
        caller: &Caller,
        topic: &Topic,
        layout: &Layout,
        mode: Mode,
    ) -> Result<Vec<Hidden>, Error> {
        let mut hidden = Vec::new();
        if mode.hide_unread {
            return Ok(hidden);
        }

        for (broker, &new) in &layout.hosts.0 {
            let old = layout.stored.queues.get(broker.as_str()).map(Counts::of);
            if hides_new_messages(old, new) {
                let Counts { read, write, .. } = new;
                return Err(refusal(format!(
                    "{topic} would have {write} write queues and {read} read queues on {broker}, so \
                     no consumer would get the messages that are sent to the others. Raise the read \
                     count (-r {write}), lower the write count (-w {read}), or {OVERRIDE}"
                )));
            }
            if let Some(old) = old.filter(|old| new.read < old.read) {
                let queues = QueueIds { start: new.read, end: old.read };
                hidden.push(Hidden { broker: broker.clone(), queues, write: new.write });
            }
        }

        if !mode.dry_run && layout.groups.len() > 1 {
            self.share_readers(caller, topic, &layout.groups, &hidden).await?;
        }
        match self.unread_in(caller, topic, &hidden).await? {
            None => Ok(hidden),
            Some(unread) => Err(refusal(format!(
                "a lower read count would hide unread messages of {topic}: {unread}. Lower only the \
                 write count (-w), and the read count (-r) once those queues are consumed, or \
                 {OVERRIDE}"
            ))),
        }
    }

    /// Counts again after the change, because sends reached the hidden queues until then. Restores
    /// the read counts if one did, or if a broker group cannot tell.
    pub(super) fn reopen_if_unread<'a>(
        &'a self,
        caller: &'a Caller,
        topic: &'a Topic,
        hidden: Vec<Hidden>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move {
            let why = match self.unread_in(caller, topic, &hidden).await {
                Ok(None) => return Ok(()),
                Ok(Some(unread)) => format!("messages arrived meanwhile ({unread})"),
                Err(error) => format!("its messages could not be counted ({})", error.message),
            };

            let hosts = hidden.iter().map(Hidden::reopening).collect();
            let change = TopicSpec { topic: topic.to_string(), hosts, ..Default::default() };
            let mode = Mode { update_only: true, hide_unread: true, ..Mode::default() };
            let message = match self.change_topic(caller, change, None, mode).boxed().await {
                Ok(_) => format!(
                    "{topic} is changed, but keeps its read count, because {why}; repeat the change \
                     once its surplus queues are consumed"
                ),
                Err(error) => format!(
                    "{topic} is changed, and its read count may hide unread messages, because \
                     {why}. Raise it again with -r, which has failed here: {}",
                    error.message
                ),
            };
            Err(Error { fate: Fate::Unknown.into(), message, ..Default::default() })
        }
        .boxed()
    }

    /// A consumer group waits for these queues even if it has only read another broker group's.
    async fn share_readers(
        &self,
        caller: &Caller,
        topic: &Topic,
        hosts: &BTreeSet<BrokerName>,
        hidden: &[Hidden],
    ) -> Result<(), Error> {
        let node = Caller::this_node(caller.deadline);
        for Hidden { broker, .. } in hidden {
            let hosts = hosts.iter().cloned().collect();
            self.copy_subscriptions(&node, Some(topic), hosts, broker).await?;
        }
        Ok(())
    }

    /// The unread messages in words; `None` if there are none.
    async fn unread_in(
        &self,
        caller: &Caller,
        topic: &Topic,
        hidden: &[Hidden],
    ) -> Result<Option<String>, Error> {
        let previews = hidden.iter().map(|hidden| {
            let request = PreviewDeletionRequest {
                topic: topic.to_string(),
                queues: Some(hidden.queues),
                ..Default::default()
            };
            self.call::<calls::PreviewDeletion>(caller, &hidden.broker, request)
        });
        let responses = join_all(previews.collect::<Vec<_>>()).await;

        let mut found = Vec::new();
        for (hidden, response) in hidden.iter().zip(responses) {
            let response = response?;
            response.error.map_or(Ok(()), Err)?;
            found.extend(response.counts.iter().filter_map(|item| hidden.describe(item, caller)));
        }

        if found.len() > NAMED_COUNTS {
            found.truncate(NAMED_COUNTS);
            found.push("and more".to_owned());
        }
        Ok((!found.is_empty()).then(|| found.join("; ")))
    }
}

impl Hidden {
    fn describe(&self, item: &MessageCount, caller: &Caller) -> Option<String> {
        let MessageCount { group, count, .. } = item;
        let is_visible = group.is_empty() || caller.may(&Permission::group(group, Actions::GET));
        let group = if is_visible { group } else { HIDDEN_GROUP };
        let reader = match item.kind() {
            Kind::Unread if group.is_empty() => "no consumer group reads".to_owned(),
            Kind::Unread => format!("{group} has not consumed"),
            Kind::Broadcast => format!("the broadcasting {group} may not have read"),
            _ => return None,
        };

        let first = self.queues.start;
        let last = self.queues.end - 1;
        Some(format!("{count} in queues {first} to {last} of {} that {reader}", self.broker))
    }

    /// The change that makes the queues readable again.
    fn reopening(&self) -> TopicHost {
        TopicHost {
            broker_name: self.broker.to_string(),
            read_queues: Some(self.queues.end),
            write_queues: Some(self.write),
            ..Default::default()
        }
    }
}

/// Whether the change adds a queue to those that are written and not read.
fn hides_new_messages(old: Option<Counts>, new: Counts) -> bool {
    new.read < new.write && old.is_none_or(|old| new.read < old.read || new.write > old.write)
}

fn refusal(message: String) -> Error {
    Error::new(Fate::Rejected, Cause::HidesUnread, message)
}

#[cfg(test)]
mod tests {
    use proto::v2::Permission;

    use super::*;

    #[test]
    fn only_a_further_queue_that_is_written_and_not_read_is_refused() {
        let counts = |(read, write)| Counts { read, write, permission: Permission::ReadWrite };
        for (old, new, expected) in [
            (None, (8, 16), true),
            (None, (16, 8), false),
            (Some((16, 16)), (8, 16), true),
            (Some((8, 8)), (8, 16), true),
            (Some((16, 16)), (8, 8), false),
            (Some((2, 4)), (2, 4), false),
            (Some((2, 4)), (3, 4), false),
            (Some((2, 4)), (2, 3), false),
            (Some((2, 4)), (1, 4), true),
            (Some((2, 4)), (4, 6), true),
        ] {
            let found = hides_new_messages(old.map(counts), counts(new));
            assert_eq!(found, expected, "{old:?} to {new:?}");
        }
    }
}
