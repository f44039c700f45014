//! `broker restore --from-tier`: the commands that rebuild topics from tiered objects alone.

use anyhow::{Result, ensure};
use gateway_core::directory::REBUILT_VERSION;
use proto::{BrokerName, Timestamp, topic_attributes::MIXED, v2::Permission};
use raftmq_backup::{Store, StoreUrl, format_time};

use super::progress::{Note, Progress};
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::tier::{Object, ObjectRecord, OpenTier};
use crate::machine::{
    Command, EndHistory, PutRetention, PutTopic, RebuildTopic, Retention, TopicConfig,
};
use crate::settings::subcommands::Selection;
use crate::tier::rebuild::{self, RebuiltTopic, history};

const NOT_IN_OBJECTS: &str = "objects hold only messages. These do not come back: messages that \
    were not uploaded yet, topics without objects, consumer groups and their offsets, retries, dead \
    letters, delayed and half messages, users, and settings. Each topic now accepts all message \
    types and is kept forever. One that was deleted shortly before may be back: check the list. \
    See docs/operations/tier-failures.md#rebuilding-from-the-objects";

/// The state of a rebuilt broker group, as commands.
pub(super) struct Plan {
    pub(super) commands: Vec<Command>,
    /// The time of the newest message.
    pub(super) time: Timestamp,
    pub(super) objects: u64,
}

pub(super) async fn plan(
    url: &StoreUrl,
    raft: &raft::Config,
    selection: &Selection,
    progress: &mut Progress,
) -> Result<Plan> {
    ensure!(selection.until.is_none(), "objects have no restore points: --until needs a backup");
    let store = Store::open(url)?.child(&raft.broker_name);
    let history = history::choose(&store, selection.backup_id.as_deref()).await?;
    (progress.print)(Note::Progress(format!("rebuilding from the objects of {history}")));
    ensure!(
        raft.peers.len() == 1 || !history.is_live(&store).await?,
        "a broker group still writes to this directory, so each replica would find other objects: \
         stop that group, or restore a single replica"
    );
    let mut report = |done, total| progress.show("reading indexes", done, total, "objects");
    let rebuilt = rebuild::rebuild(&store, &history, &mut report).await?;
    ensure!(
        selection.allow_partial || rebuilt.damage.is_empty(),
        "objects are missing or corrupt; nothing was restored. --allow-partial \
         (restore.allow_partial) restores the others:\n  {}",
        rebuilt.damage.join("\n  ")
    );
    rebuilt.damage.into_iter().map(Note::Warning).for_each(progress.print);
    ensure!(
        !rebuilt.topics.is_empty(),
        "no object at {} is both retained and readable",
        store.url("")
    );

    let broker: BrokerName = raft.broker_name.parse()?;
    let commands = vec![Command::RaiseLevel(RaiseLevel { level: level::TIER_RECOVERY })];
    let mut plan = Plan { commands, time: Timestamp(0), objects: 0 };
    for topic in rebuilt.topics {
        (progress.print)(Note::Progress(describe(&topic)));
        plan.add(topic, &broker);
    }
    // Each of them becomes an inherited one; the last by the restore's own `EndHistory`.
    for (position, &directory) in history.directories.iter().enumerate() {
        plan.commands.extend((position > 0).then(|| Command::EndHistory(EndHistory::default())));
        plan.commands.push(Command::OpenTier(OpenTier { directory, url: url.to_string() }));
    }
    (progress.print)(Note::Warning(NOT_IN_OBJECTS.to_owned()));
    Ok(plan)
}

impl Plan {
    fn add(&mut self, topic: RebuiltTopic, broker: &BrokerName) {
        let RebuiltTopic { name, objects, .. } = topic;
        let Object { id, record } = &objects[0];
        let queues = u32::try_from(record.starts.len()).expect("a queue id has 32 bits");
        let config = TopicConfig {
            queues,
            permission: Permission::ReadWrite,
            accepts: MIXED.to_vec(),
            placement: vec![(broker.clone(), queues)],
            version: REBUILT_VERSION,
        };
        let put = PutTopic { topic: name.clone(), config, create_only: true };
        let rebuild = RebuildTopic { put, first: *id, starts: record.starts.clone() };
        let retention = Retention { ms: Retention::FOREVER, bytes: 0 };
        self.commands.push(Command::RebuildTopic(rebuild));
        self.commands.push(Command::PutRetention(PutRetention { topic: name, retention }));
        for object in objects {
            self.time = self.time.max(Timestamp(object.record.last_time));
            self.objects += 1;
            self.commands.push(Command::AttachObject(object));
        }
    }
}

fn describe(topic: &RebuiltTopic) -> String {
    let records = || topic.objects.iter().map(|object| &object.record);
    let messages: u64 =
        records().filter(|record| !record.skipped).map(ObjectRecord::messages).sum();
    let first = &topic.objects[0].record;
    let last = records().next_back().unwrap_or(first);
    format!(
        "topic {}: {messages} messages from {} to {}; its queues begin at the offsets {:?} and end \
         before {:?}",
        topic.name,
        format_time(Timestamp(first.first_time)),
        format_time(Timestamp(last.last_time)),
        first.starts,
        last.ends(),
    )
}
