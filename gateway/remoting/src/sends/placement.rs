//! Overrides a classic producer's choice of a queue: after a move of the whole topic, and in a topic
//! that places messages by their deduplication keys. No I/O.

use std::collections::BTreeMap;

use bytes::Bytes;
use gateway_core::routing::placement::owner_by_key;
use proto::{
    BrokerName, QueueId,
    admin::{Deduplication, TopicKeys},
    placement::DedupRule,
};

use super::prepare::{Content, Prepared};

/// A queue of the send's topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) group: BrokerName,
    pub(super) queue: QueueId,
}

/// The positions of a send's messages, by their target. Only a batch can have several.
pub(super) fn split(keys: Option<&TopicKeys>, send: &Prepared) -> BTreeMap<Target, Vec<usize>> {
    let chosen = Target { group: send.group.clone(), queue: send.queue.id };
    let messages = send.content.messages();
    let placed = keys.and_then(|keys| match successor(keys, &chosen) {
        Some(successor) => Some(vec![successor; messages.len()]),
        // A leader recognises a generated id by the request's nonce, which a part does not have.
        None if has_generated_key(keys, send) => None,
        None => messages.iter().map(|message| by_key(keys, &chosen, message)).collect(),
    });
    let Some(targets) = placed.filter(|targets| !targets.is_empty()) else {
        return BTreeMap::from([(chosen, (0..messages.len()).collect())]);
    };
    let mut parts = BTreeMap::<_, Vec<_>>::new();
    for (at, target) in targets.into_iter().enumerate() {
        parts.entry(target).or_default().push(at);
    }
    parts
}

/// Gives a send the owner of its key, so that it joins that broker group's round. A send to a topic
/// that has moved stays in its lane, where it cannot overtake an earlier one.
pub(super) fn place(keys: &TopicKeys, send: &mut Prepared) {
    let chosen = Target { group: send.group.clone(), queue: send.queue.id };
    if let [only] = send.content.messages()
        && successor(keys, &chosen).is_none()
        && let Some(Target { group, queue }) = by_key(keys, &chosen, only)
    {
        send.group = group;
        send.queue.id = queue;
    }
}

/// Whether the topic deduplicates by id, and the producer gave some message none.
fn has_generated_key(keys: &TopicKeys, send: &Prepared) -> bool {
    let Content::Other { send, .. } = &send.content else { return false };
    let Ok(nonce) = send.nonce[..].try_into().map(u128::from_be_bytes) else { return false };
    let Some(rule @ DedupRule::Id) = keys.deduplication.as_ref().and_then(Deduplication::rule)
    else {
        return false;
    };

    (0..).zip(&send.messages).any(|(position, message)| {
        let send_id = nonce.wrapping_add(position);
        rule.identify(message).is_some_and(|identity| rule.is_generated(&identity, send_id))
    })
}

fn successor(keys: &TopicKeys, chosen: &Target) -> Option<Target> {
    let (group, queue) = keys.placement.as_ref()?.successor(chosen.group.as_str(), chosen.queue)?;
    Some(Target { group: group.parse().ok()?, queue })
}

fn by_key(keys: &TopicKeys, chosen: &Target, message: &Bytes) -> Option<Target> {
    let group = owner_by_key(keys, message, true)?;
    if group == chosen.group {
        return Some(chosen.clone());
    }
    let queues = keys.placement.as_ref()?.queues_at(group.as_str());
    Some(Target { group, queue: QueueId(chosen.queue.0.checked_rem(queues)?) })
}
