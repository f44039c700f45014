//! Derives topics and object records from the objects alone, for a broker group that has lost its
//! disks and has no backup.
//!
//! `history` finds the directories, `summary` reads the index of each object, and `chain` selects
//! one object for each number of a topic. Topic ids and object numbers stay as they were, because
//! they are part of the objects' names.

mod chain;
pub mod history;
mod summary;

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::Topic;
use raftmq_backup::{Error, Store};

use super::name::{ObjectName, directory_name};
use crate::machine::tier::Object;
use crate::store::TopicId;
use history::History;
use summary::Summary;

const CONCURRENT_READS: usize = 32;

#[derive(Debug)]
pub(crate) struct RebuiltTopic {
    pub(crate) name: Topic,
    /// Consecutive, and not empty. One that is skipped stands for an object that is lost.
    pub(crate) objects: Vec<Object>,
}

#[derive(Debug, Default)]
pub(crate) struct Rebuilt {
    /// By id.
    pub(crate) topics: Vec<RebuiltTopic>,
    /// A line for each unreadable object, and for each range of messages that cannot come back.
    pub(crate) damage: Vec<String>,
}

/// Reads the objects that a history retained. Reports the objects read, and their total.
pub(crate) async fn rebuild(
    store: &Store,
    history: &History,
    on_progress: &mut dyn FnMut(u64, u64),
) -> Result<Rebuilt, Error> {
    let mut listed = Vec::new();
    for (rank, directory) in history.directories.iter().enumerate() {
        let directory = directory_name(*directory);
        let mut objects: Vec<_> = store.list(&directory).try_collect().await?;
        // Every replica must get the same result.
        objects.sort();
        listed.extend(
            objects.iter().filter_map(|(name, size)| Some((ObjectName::parse(name)?, *size, rank))),
        );
    }
    listed.retain(|(name, ..)| !history.has_dropped(name.id));
    let total = listed.len() as u64;
    let reads =
        stream::iter(listed).map(|(name, size, rank)| Summary::read(store, name, size, rank));
    let mut reads = reads.buffered(CONCURRENT_READS).zip(stream::iter(1..));
    let mut rebuilt = Rebuilt::default();
    let mut by_id: BTreeMap<TopicId, Vec<Summary>> = BTreeMap::new();
    while let Some((summary, done)) = reads.next().await {
        match summary {
            Ok(summary) => by_id.entry(summary.name.id.topic).or_default().push(summary),
            Err(error) if error.is_damage() => rebuilt.damage.push(error.to_string()),
            Err(error) => return Err(error),
        }
        on_progress(done, total);
    }

    let mut firsts = Vec::new();
    for summaries in current_topics(by_id) {
        let chain = chain::build(&summaries);
        rebuilt.damage.extend(chain.damage);
        firsts.push(chain.first.clone());
        let name = chain.first.topic.clone();
        rebuilt.topics.push(RebuiltTopic { name, objects: chain.objects });
    }
    let times = stream::iter(&firsts).map(|first| first.first_time(store));
    let times: Vec<_> = times.buffered(CONCURRENT_READS).try_collect().await?;
    for (topic, time) in rebuilt.topics.iter_mut().zip(times) {
        topic.objects[0].record.first_time = time;
    }
    Ok(rebuilt)
}

/// The objects of each topic, by id. A restore may have given an id to another topic, and a deleted
/// topic may have been created again; the later one counts.
fn current_topics(by_id: BTreeMap<TopicId, Vec<Summary>>) -> Vec<Vec<Summary>> {
    let mut by_name = BTreeMap::new();
    for (id, mut summaries) in by_id {
        let Some(Summary { topic, rank, .. }) = summaries.last().cloned() else { continue };
        summaries.retain(|summary| summary.topic == topic);
        if by_name.get(&topic).is_none_or(|(earlier, _, _)| *earlier <= rank) {
            by_name.insert(topic, (rank, id, summaries));
        }
    }
    let mut topics: Vec<_> = by_name.into_values().collect();
    topics.sort_by_key(|(_, id, _)| *id);
    topics.into_iter().map(|(_, _, summaries)| summaries).collect()
}
