//! `apply --prune`: finds what the files do not list, and what its deletion would remove.

use std::collections::BTreeMap;

use anyhow::Result;
use futures::future::join_all;
use proto::{
    admin::{ListStatsRequest, Quota, change_request::Change, operation::Kind},
    trace,
    users::{Account, change_user_request::Change as UserChange},
};

use super::{
    file::{Wanted, is_managed_group, is_managed_topic},
    plan::{Action, Drift, quota_kind},
};
use crate::admin::{
    consumers::connections,
    metadata::{
        deletion::{CONCURRENCY, Deletion},
        steps::Step,
    },
    operation,
    session::{Session, specs::Specs},
};

/// The content of the cluster. Quotas and users are read only if the files have their section.
pub(super) struct Current {
    pub(super) specs: Specs,
    pub(super) quotas: Vec<Quota>,
    pub(super) users: BTreeMap<String, Account>,
}

/// The deletions of the names with one of `prefixes`, in the sections that the files have.
pub(super) async fn deletions(
    session: &Session,
    wanted: &Wanted,
    current: &Current,
    prefixes: &[String],
) -> Result<Vec<Drift>> {
    let is_covered = |section: &str, name: &str| {
        wanted.sections.contains(section) && prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    let mut topics: Vec<_> = current.specs.topics.keys().collect();
    topics.retain(|name| {
        is_covered("topics", name) && is_managed_topic(name) && !wanted.topics.contains_key(*name)
    });
    // Traced topics need it, whether a file lists it or not.
    topics.retain(|name| *name != trace::TOPIC);
    let mut groups: Vec<_> = current.specs.groups.keys().collect();
    groups.retain(|name| {
        is_covered("consumer_groups", name)
            && is_managed_group(name)
            && !wanted.groups.contains_key(*name)
    });
    let mut all = Vec::new();
    if !topics.is_empty() || !groups.is_empty() {
        let content = Content::read(session).await?;
        for name in topics {
            let step = Step::Change(Change::DeleteTopic(name.clone()));
            all.push(deletion("topic", name, Some(content.of_topic(name)), step));
        }
        for name in groups {
            let step = Step::Change(Change::DeleteGroup(name.clone()));
            all.push(deletion("consumer group", name, Some(content.of_group(name)), step));
        }
        for drifts in all.chunks_mut(CONCURRENCY) {
            join_all(drifts.iter_mut().map(|drift| note_remains(session, drift))).await;
        }
    }
    for quota in current.quotas.iter().filter(|quota| is_covered("quotas", &quota.name)) {
        if !wanted.quotas.contains_key(&(quota.kind(), quota.name.clone())) {
            let lifted = Quota { kind: quota.kind, name: quota.name.clone(), ..Quota::default() };
            let step = Step::Change(Change::PutQuota(lifted));
            all.push(deletion(quota_kind(quota.kind()), &quota.name, None, step));
        }
    }
    let own = session.operator.connector.user();
    for name in current.users.keys().filter(|name| is_covered("users", name)) {
        if !wanted.users.contains_key(name) && own != Some(name) {
            let step = Step::User { name: name.clone(), changes: vec![UserChange::Delete(true)] };
            all.push(deletion("user", name, None, step));
        }
    }
    Ok(all)
}

async fn note_remains(session: &Session, drift: &mut Drift) {
    let deletion = match drift.deletion() {
        Some(Deletion::Topic(topic)) => Kind::DeleteTopic(topic.to_owned()),
        Some(Deletion::Group(group)) => Kind::DeleteGroup(group.to_owned()),
        None => return,
    };

    if let Some(remains) = operation::staying_after(session, deletion).await {
        drift.note.get_or_insert_default().extend(["; ", &remains]);
    }
}

fn deletion(kind: &'static str, name: &str, note: Option<String>, step: Step) -> Drift {
    Drift { note, ..Drift::new(Action::Delete, kind, name, step) }
}

/// Sums over all broker groups, by name.
#[derive(Default)]
struct Content {
    messages: BTreeMap<String, u64>,
    /// By topic, then by consumer group.
    unconsumed: BTreeMap<String, BTreeMap<String, u64>>,
    dead_letters: BTreeMap<String, u64>,
    consumers: BTreeMap<String, u64>,
}

impl Content {
    async fn read(session: &Session) -> Result<Self> {
        let request =
            ListStatsRequest { with_topics: true, with_groups: true, ..Default::default() };
        let stats = session.call(request).await?;
        let mut content = Self::default();
        for topic in stats.topics {
            *content.messages.entry(topic.topic).or_default() += topic.messages;
        }
        for group in stats.groups {
            for lag in group.topics {
                let readers = content.unconsumed.entry(lag.topic).or_default();
                *readers.entry(group.group.clone()).or_default() += lag.lag;
            }
            *content.dead_letters.entry(group.group).or_default() += group.pending_dead_letters;
        }
        let clients = connections::connections(session).await?.connections;
        for client in clients.into_iter().filter(|client| !connections::is_producer(client)) {
            *content.consumers.entry(client.group).or_default() += 1;
        }
        Ok(content)
    }

    fn of_topic(&self, name: &str) -> String {
        let Some(messages) = self.messages.get(name) else {
            return "its messages, which this user may not count".to_owned();
        };
        let readers = self.unconsumed.get(name).into_iter().flatten();
        match readers.filter(|(_, lag)| **lag > 0).max_by_key(|(_, lag)| **lag) {
            Some((group, lag)) => format!("{messages} messages, {lag} not consumed by {group}"),
            None => format!("{messages} messages"),
        }
    }

    fn of_group(&self, name: &str) -> String {
        let mut note = "its offsets".to_owned();
        if let Some(count @ 1..) = self.dead_letters.get(name) {
            note += &format!(", and the means to redrive its {count} dead letters");
        }
        if let Some(count) = self.consumers.get(name) {
            note += &format!("; {count} connected consumers will start again without offsets");
        }
        note
    }
}
