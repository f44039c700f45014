//! Compares the files with the cluster, and gives the steps that make them equal. No I/O.

use anyhow::{Result, bail};
use proto::{
    admin::{
        GroupSpec, LimitedKind, PreviewRetentionRequest, Quota, SpecDifference, TopicHost,
        TopicSpec, change_request::Change,
    },
    lite::TopicAttributes,
    spec::{explicit, group_change, table_change, type_names},
    text::nearest,
};
use serde::{Serialize, Serializer};

use super::{
    entries::{self, Entry, differences},
    file::WantedTopic,
};
use crate::admin::{
    metadata::{deletion::Deletion, steps::Step},
    session::specs::{group_request, topic_request},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Update,
    Delete,
}

/// A topic, consumer group, quota or user that differs.
#[derive(Serialize)]
pub(super) struct Drift {
    pub(super) action: Action,
    pub(super) kind: &'static str,
    pub(super) name: String,
    #[serde(serialize_with = "serialize_differences")]
    pub(super) differences: Vec<SpecDifference>,
    /// What else the operator should know, such as the messages that a deletion removes.
    pub(super) note: Option<String>,
    #[serde(skip)]
    pub(super) step: Step,
}

impl Drift {
    pub(super) fn new(action: Action, kind: &'static str, name: &str, step: Step) -> Self {
        Self { action, kind, name: name.to_owned(), differences: Vec::new(), note: None, step }
    }

    /// `None` if the entries are equal. A new entry is compared with the defaults.
    pub(super) fn of(
        kind: &'static str,
        name: &str,
        old: Option<Entry>,
        new: Entry,
        defaults: &Entry,
        step: impl FnOnce() -> Step,
    ) -> Option<Self> {
        let (action, differences) = match old {
            Some(old) if old == new => return None,
            Some(old) => (Action::Update, differences(&old, &new)),
            None => {
                let given = entries::without_defaults(new, defaults);
                (Action::Create, differences(&Entry::new(), &given))
            }
        };
        Some(Self { differences, ..Self::new(action, kind, name, step()) })
    }

    /// Notes the broker groups that lack the newest settings. Without another drift, `step` writes
    /// those to them.
    fn with_lagging(
        drift: Option<Self>,
        kind: &'static str,
        name: &str,
        lagging: &[String],
        step: impl FnOnce() -> Step,
    ) -> Option<Self> {
        if lagging.is_empty() {
            return drift;
        }

        let drift = drift.unwrap_or_else(|| Self::new(Action::Update, kind, name, step()));
        Some(Self { note: Some(format!("differs on {}", lagging.join(", "))), ..drift })
    }

    /// The topic or consumer group that this deletes.
    pub(super) fn deletion(&self) -> Option<Deletion<'_>> {
        match &self.step {
            Step::Change(Change::DeleteTopic(topic)) => Some(Deletion::Topic(topic)),
            Step::Change(Change::DeleteGroup(group)) => Some(Deletion::Group(group)),
            _ => None,
        }
    }

    /// The limits that this changes in an existing topic.
    pub(super) fn new_limits(&self) -> Option<PreviewRetentionRequest> {
        let Step::Alter(request) = &self.step else { return None };
        let change = request.topic.as_ref().filter(|_| self.action == Action::Update)?;
        let mut attributes = change.attributes.clone();
        attributes.retain(|_, value| !value.is_empty());
        let expiration = TopicAttributes::parse(&attributes).map(|parsed| parsed.expiration_s);

        let mut limits = PreviewRetentionRequest {
            ms: change.retention_ms,
            bytes: change.retention_bytes,
            lite_expiration_s: expiration.ok().filter(|seconds| *seconds > 0),
            ..Default::default()
        };

        let has_limit = limits != PreviewRetentionRequest::default();
        limits.topic.clone_from(&change.topic);
        has_limit.then_some(limits)
    }

    pub(super) fn title(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let sign = match self.action {
            Action::Create => '+',
            Action::Update => '~',
            Action::Delete => '-',
        };
        let note = self.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
        let setting = |difference: &SpecDifference| {
            let [old, new] = [&difference.old, &difference.new]
                .map(|value| value.as_deref().unwrap_or("(not set)"));
            match self.action {
                Action::Create => format!("    {}: {new}", difference.key),
                Action::Update | Action::Delete => {
                    format!("    {}: {old} -> {new}", difference.key)
                }
            }
        };
        let title = format!("{sign} {}{note}", self.title());
        std::iter::once(title).chain(self.differences.iter().map(setting)).collect()
    }
}

fn serialize_differences<S: Serializer>(all: &[SpecDifference], out: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Difference<'a> {
        key: &'a str,
        old: &'a Option<String>,
        new: &'a Option<String>,
    }

    out.collect_seq(all.iter().map(|SpecDifference { key, old, new }| Difference { key, old, new }))
}

/// `brokers` are the broker groups of the cluster, sorted. `missing` are the hosts of `old` that do
/// not have the topic.
pub(super) fn topic(
    wanted: &WantedTopic,
    old: Option<&TopicSpec>,
    brokers: &[String],
    missing: &[String],
) -> Result<Option<Drift>> {
    let mut new = wanted.spec.clone();
    new.hosts = hosts(wanted, old.map_or(&[], |old| &old.hosts), brokers)?;

    let mut stored = old.cloned();
    if let Some(stored) = &mut stored {
        stored.hosts.retain(|host| !missing.contains(&host.broker_name));
    }
    let old = stored.as_ref();

    let entry = |spec| entries::topic(spec, brokers);
    let step = || Step::Alter(topic_request(topic_change(old, &new)).into());
    let defaults = entries::topic_defaults();
    let drift = Drift::of("topic", &new.topic, old.map(entry), entry(&new), &defaults, step);

    let note = (!missing.is_empty()).then(|| format!("missing on {}", missing.join(", ")));
    Ok(drift.map(|drift| Drift { note, ..drift }))
}

/// The settings that each broker group is to have.
fn hosts(wanted: &WantedTopic, old: &[TopicHost], brokers: &[String]) -> Result<Vec<TopicHost>> {
    let mut hosts = wanted.spec.hosts.clone();
    if let Some(host) = hosts.iter().find(|host| !brokers.contains(&host.broker_name)) {
        let name = &host.broker_name;
        match nearest(name, brokers.iter().map(String::as_str)) {
            Some(known) => bail!("there is no broker group {name}; did you mean {known}?"),
            None => bail!("there is no broker group {name}, only {}", brokers.join(", ")),
        }
    }
    let on = |name: &String| {
        let mut host = wanted.any_host.clone();
        host.broker_name.clone_from(name);
        host
    };
    if hosts.is_empty() && old.is_empty() {
        hosts.extend(brokers.iter().map(on));
    }
    for before in old {
        let name = &before.broker_name;
        if hosts.iter().any(|host| host.broker_name == *name) {
            continue;
        }

        if before.write_queues() == 0 {
            // It is being drained, and the entry does not ask to open it again.
            hosts.push(before.clone());
        } else if wanted.spec.hosts.is_empty() {
            hosts.push(on(name));
        } else {
            bail!(
                "{} is also on {name}; list it, or drain it with `{name}: {{queues: 0}}` and remove \
                 it with deleteTopic -b",
                wanted.spec.topic
            );
        }
    }
    // Surplus queues stay readable, unless the entry gives a read count.
    for host in &mut hosts {
        let before = old.iter().find(|before| before.broker_name == host.broker_name);
        let read = before.map_or(1, TopicHost::read_queues).max(host.write_queues());
        host.read_queues.get_or_insert(read);
    }
    Ok(hosts)
}

/// Names only the settings that differ, since some need a further permission.
fn topic_change(old: Option<&TopicSpec>, new: &TopicSpec) -> TopicSpec {
    let nothing = TopicSpec::default();
    let old = old.unwrap_or(&nothing);
    let mut change = TopicSpec { topic: new.topic.clone(), ..Default::default() };
    if type_names(&old.accepts) != type_names(&new.accepts) {
        change.accepts.clone_from(&new.accepts);
    }
    change.retention_ms = new.retention_ms.filter(|ms| *ms != old.retention_ms());
    change.retention_bytes = new.retention_bytes.filter(|bytes| *bytes != old.retention_bytes());
    change.dedup_key = new.dedup_key.clone().filter(|key| key != old.dedup_key());
    change.dedup_window_ms = new.dedup_window_ms.filter(|ms| *ms != old.dedup_window_ms());
    change.dedup_max_keys = new.dedup_max_keys.filter(|keys| *keys != old.dedup_max_keys());
    // Its default depends on the key.
    change.dedup_refuse_conflicts = new
        .dedup_refuse_conflicts
        .filter(|refuses| *refuses != old.dedup_refuse_conflicts() || change.dedup_key.is_some());
    change.dedup_spread = new.dedup_spread.filter(|spread| *spread != old.dedup_spread());
    change.attributes = table_change(&old.attributes, &new.attributes);
    for host in &new.hosts {
        let before = old.hosts.iter().find(|before| before.broker_name == host.broker_name);
        if before.is_some_and(|before| entries::host(before) == entries::host(host)) {
            continue;
        }
        let mut host = host.clone();
        host.permission
            .take_if(|permission| before.is_some_and(|before| before.permission() == *permission));
        let options = host.options.insert(explicit(host.options.clone().unwrap_or_default()));
        // Other commands own these.
        options.write_wiped = None;
        options.static_queues = None;
        options.migration = None;
        change.hosts.push(host);
    }
    change
}

pub(super) fn group(new: &GroupSpec, old: Option<&GroupSpec>, lagging: &[String]) -> Option<Drift> {
    let step = || Step::Alter(group_request(group_change(old, new)).into());
    let defaults = entries::group_defaults();
    let entry = entries::group;
    let kind = "consumer group";

    // Any change also writes the newest settings to the broker groups that lack them.
    let drift = Drift::of(kind, &new.group, old.map(entry), entry(new), &defaults, step);
    Drift::with_lagging(drift, kind, &new.group, lagging, step)
}

pub(super) fn quota(new: &Quota, old: Option<&Quota>, lagging: &[String]) -> Option<Drift> {
    let entry = entries::quota(new);
    // A quota without a limit is not stored.
    let old = old.map(entries::quota).or(entry.is_empty().then(Entry::new));
    let step = || Step::Change(Change::PutQuota(new.clone()));
    let kind = quota_kind(new.kind());

    let drift = Drift::of(kind, &new.name, old, entry, &Entry::new(), step);
    Drift::with_lagging(drift, kind, &new.name, lagging, step)
}

pub(super) fn quota_kind(kind: LimitedKind) -> &'static str {
    match kind {
        LimitedKind::Topic => "quota of topic",
        LimitedKind::Group => "quota of consumer group",
        LimitedKind::User => "quota of user",
        LimitedKind::Client | LimitedKind::Unspecified => "quota of client",
    }
}
