//! The declaration of each operation: its permissions, its audit record and its broker groups.

use proto::{
    acl::Actions,
    admin::{GroupTopic, Operation, Outcome, message_count::Kind as Count, operation::Kind},
    users::Permission,
};
use serde_json::{Value, json};

use crate::admin::{
    audit::changes::{Change, Subject},
    permissions::{DELETE, GET, PUT, SUB, UPDATE},
};

/// The broker groups that an operation concerns.
pub(super) enum Hosts<'a> {
    /// Whatever the routes say.
    All,
    /// Those of a topic, or the named one.
    OfTopic {
        topic: &'a str,
        named: &'a str,
    },
    /// Those that have retries of a consumer group. A client may send a retry to a broker group that
    /// does not have the message's own topic.
    OfRetries {
        group: &'a str,
    },
    Named(Vec<String>),
}

pub(in crate::admin) struct Declaration<'a> {
    /// The action in the audit log.
    pub(in crate::admin) action: &'static str,
    subject: Subject,
    /// The resource is this consumer group, or without one the topic.
    group: Option<&'a str>,
    topic: Option<&'a str>,
    /// The permission on the resource.
    actions: Actions,
    /// It also needs Update on the cluster, because it reaches tenants that it does not name.
    reaches_others: bool,
    pub(super) hosts: Hosts<'a>,
    /// Its arguments are valid in one broker group only.
    pub(super) needs_one_host: bool,
    /// Nothing is changed unless every broker group accepts the plan.
    pub(super) needs_all_hosts: bool,
    /// A call works on one broker group, so that a rate holds for all of them together.
    pub(super) takes_turns: bool,
    /// It reads the timers of all tenants, which are stored together.
    pub(in crate::admin) lists_all: bool,
}

impl<'a> Declaration<'a> {
    pub(in crate::admin) fn of(operation: Option<&'a Operation>) -> Self {
        let Some(kind) = operation.and_then(|operation| operation.kind.as_ref()) else {
            return Self { reaches_others: true, ..Self::new("ApplyOperation", None, None) };
        };

        match kind {
            Kind::DeleteTopic(topic) => {
                Self::new("DeleteTopic", None, Some(topic)).deleting(Subject::Topic)
            }
            Kind::DeleteGroup(group) => {
                Self::new("DeleteGroup", Some(group), None).deleting(Subject::Group)
            }
            Kind::PurgeMessages(purge) => {
                Self { actions: DELETE, ..Self::new("PurgeMessages", None, Some(&purge.topic)) }
            }
            Kind::ResetOffsets(reset) => Self {
                subject: Subject::Offsets,
                hosts: Hosts::OfTopic { topic: &reset.topic, named: &reset.broker_name },
                needs_one_host: reset.queue_id.is_some(),
                ..Self::new("ResetOffsets", Some(&reset.group), Some(&reset.topic))
            },
            Kind::SkipRetries(skip) => Self {
                hosts: match skip.broker_name.as_str() {
                    "" => Hosts::OfRetries { group: &skip.group },
                    named => Hosts::Named(vec![named.to_owned()]),
                },
                lists_all: true,
                ..Self::new("SkipRetries", Some(&skip.group), Some(&skip.topic))
            },
            Kind::ForgetTopic(names) => {
                Self { needs_all_hosts: true, ..Self::pair("ForgetTopic", names) }
            }
            Kind::RedriveDeadLetters(redrive) => Self {
                reaches_others: redrive.all_groups,
                takes_turns: redrive.rate > 0,
                ..Self::new("RedriveDeadLetters", Some(&redrive.group), None)
            },
            Kind::ResendDeadLetters(resend) => Self {
                hosts: Hosts::Named(
                    resend.letters.iter().map(|at| at.broker_name.clone()).collect(),
                ),
                ..Self::new("ResendDeadLetters", Some(&resend.group), None)
            },
            Kind::ResendMessage(resend) => Self {
                hosts: Hosts::OfTopic { topic: &resend.topic, named: &resend.broker_name },
                needs_one_host: resend.selection.is_none(),
                takes_turns: resend.rate > 0,
                ..Self::new("ResendMessage", Some(&resend.group), Some(&resend.topic))
            },
            Kind::ReleaseHandover(names) => Self::pair("ReleaseHandover", names),
            Kind::ReleaseRollout(names) => Self::pair("ReleaseRollout", names),
        }
    }

    fn new(action: &'static str, group: Option<&'a str>, topic: Option<&'a str>) -> Self {
        Self {
            action,
            subject: Subject::Task,
            group,
            topic,
            actions: UPDATE,
            reaches_others: false,
            hosts: topic.map_or(Hosts::All, |topic| Hosts::OfTopic { topic, named: "" }),
            needs_one_host: false,
            needs_all_hosts: false,
            takes_turns: false,
            lists_all: false,
        }
    }

    fn pair(action: &'static str, names: &'a GroupTopic) -> Self {
        Self::new(action, Some(&names.group), Some(&names.topic))
    }

    fn deleting(self, subject: Subject) -> Self {
        Self { subject, actions: DELETE, hosts: Hosts::All, ..self }
    }

    /// A dry run needs no more than the right to look at the resource.
    pub(in crate::admin) fn permissions(&self, is_dry_run: bool) -> Vec<Permission> {
        let or_reading = |actions: Actions| if is_dry_run { actions.or(GET) } else { actions };

        let mut permissions = match (self.group, self.topic) {
            (Some(group), topic) => {
                let topic = topic.map(|topic| Permission::topic(topic, SUB.or(GET)));
                [Permission::group(group, or_reading(self.actions))]
                    .into_iter()
                    .chain(topic)
                    .collect()
            }
            (None, Some(topic)) if is_dry_run => {
                vec![Permission::topic(topic, DELETE.or(GET).or(PUT))]
            }
            (None, Some(topic)) => vec![Permission::topic(topic, self.actions)],
            (None, None) => Vec::new(),
        };
        permissions.extend(self.reaches_others.then(|| Permission::cluster(or_reading(UPDATE))));
        permissions
    }

    pub(in crate::admin) fn into_change(self) -> Change {
        match self.group {
            Some(group) => Change::group(self.action, self.subject, group),
            None => Change::new(self.action, self.subject, "Topic", self.topic.unwrap_or_default()),
        }
    }
}

/// The counts that the audit log has in `result`, beside the outcomes.
pub(in crate::admin) fn totals(operation: Option<&Operation>, outcomes: &[Outcome]) -> Value {
    let group = Declaration::of(operation).group.unwrap_or_default();
    let count = |outcome: &Outcome, kind: Count| -> u64 {
        let items =
            outcome.effects.iter().filter(|item| item.kind() == kind && item.group == group);
        items.map(|item| item.count).sum()
    };
    let sum = |kind| outcomes.iter().map(|outcome| count(outcome, kind)).sum::<u64>();

    match operation.and_then(|operation| operation.kind.as_ref()) {
        Some(Kind::PurgeMessages(_)) => {
            json!({ "messages": sum(Count::Stored), "unread": sum(Count::UnreadBySlowest) })
        }
        Some(Kind::ForgetTopic(_)) => {
            let read =
                outcomes.iter().filter(|outcome| outcome.error.is_none() && !outcome.is_absent);
            let unread = read.map(|outcome| (&outcome.broker_name, count(outcome, Count::Unread)));
            json!({ "unread": unread.collect::<Value>() })
        }
        _ => json!({ "count": sum(Count::Resent) + sum(Count::Retries) }),
    }
}
