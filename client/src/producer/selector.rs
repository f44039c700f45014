//! Queue selection.

use std::{fmt, sync::Arc};

use crate::{Error, Message, MessageQueue, route::RoutedQueue};

type Choose = dyn Fn(&[MessageQueue], &Message) -> usize + Send + Sync;

/// Chooses a queue for each message.
///
/// The choice is a hint. A message group overrides it, because servers place ordered messages
/// themselves, and a server that lacks the queue uses another. A retry keeps a queue that was
/// chosen by key or by function, and otherwise prefers another broker.
#[derive(Clone)]
pub struct QueueSelector(Kind);

#[derive(Clone)]
enum Kind {
    RoundRobin,
    Random,
    Hash(String),
    Function(Arc<Choose>),
}

/// The queue that a send tries first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct QueueChoice {
    /// The index of the queue in the route.
    pub(super) index: usize,
    /// Whether retries must use the same queue.
    pub(super) fixed: bool,
}

/// Number of consecutive submitted messages that go to one queue, so that they can share a request.
pub(super) const STICKY_MESSAGES: usize = 64;

impl QueueSelector {
    /// Uses the queues in turn. This is the default.
    #[must_use]
    pub fn round_robin() -> Self {
        Self(Kind::RoundRobin)
    }

    /// Chooses a random queue.
    #[must_use]
    pub fn random() -> Self {
        Self(Kind::Random)
    }

    /// Chooses the same queue for the same key, as long as the topic's queues do not change.
    pub fn hash(key: impl Into<String>) -> Self {
        Self(Kind::Hash(key.into()))
    }

    /// Chooses the queue whose index `choose` returns.
    pub fn by(choose: impl Fn(&[MessageQueue], &Message) -> usize + Send + Sync + 'static) -> Self {
        Self(Kind::Function(Arc::new(choose)))
    }

    /// Chooses one of `queues`. `turn` is a message counter.
    pub(super) fn choose(
        &self,
        queues: &[RoutedQueue],
        message: &Message,
        turn: usize,
    ) -> Result<QueueChoice, Error> {
        let count = queues.len();
        if let Some(group) = message.message_group.as_ref().or(message.lite_topic.as_ref()) {
            // One address for all messages of a group, so that fewer servers have to forward.
            return Ok(QueueChoice { index: hash(group, count), fixed: true });
        }
        match &self.0 {
            Kind::RoundRobin => Ok(QueueChoice { index: turn % count, fixed: false }),
            Kind::Random => Ok(QueueChoice { index: rand::random_range(0..count), fixed: false }),
            Kind::Hash(key) => Ok(QueueChoice { index: hash(key, count), fixed: true }),
            Kind::Function(choose) => {
                let shown: Vec<_> = queues.iter().map(|routed| routed.queue.clone()).collect();
                let chosen = choose(&shown, message);
                if chosen < count {
                    Ok(QueueChoice { index: chosen, fixed: true })
                } else {
                    Err(Error::Selector { chosen, count })
                }
            }
        }
    }
}

impl Default for QueueSelector {
    fn default() -> Self {
        Self::round_robin()
    }
}

impl fmt::Debug for QueueSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::RoundRobin => f.write_str("RoundRobin"),
            Kind::Random => f.write_str("Random"),
            Kind::Hash(key) => write!(f, "Hash({key})"),
            Kind::Function(_) => f.write_str("Function"),
        }
    }
}

/// 64-bit FNV-1a, which is stable across processes and versions.
pub(super) fn hash(key: &str, count: usize) -> usize {
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    let count = u64::try_from(count.max(1)).expect("a usize fits");
    usize::try_from(hash % count).expect("below a usize")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{Route, tests::wire};

    fn queues() -> Vec<RoutedQueue> {
        let wires: Vec<_> =
            (0..4).map(|id| wire("a", id, proto::v2::Permission::ReadWrite, "h:1")).collect();
        Route::from_wire("t", &wires).writable
    }

    fn chosen(selector: &QueueSelector, message: &Message, turn: usize) -> QueueChoice {
        selector.choose(&queues(), message, turn).unwrap()
    }

    #[test]
    fn queues_take_turns() {
        let message = Message::new("t", "x");
        let all: Vec<_> =
            (0..6).map(|turn| chosen(&QueueSelector::round_robin(), &message, turn)).collect();
        assert_eq!(all.iter().map(|choice| choice.index).collect::<Vec<_>>(), [0, 1, 2, 3, 0, 1]);
        assert!(all.iter().all(|choice| !choice.fixed));
    }

    #[test]
    fn a_key_keeps_its_queue_and_keys_use_all_queues() {
        let message = Message::new("t", "x");
        let of = |key: &str| chosen(&QueueSelector::hash(key), &message, 7);
        assert_eq!(of("order-17"), of("order-17"));
        let used: std::collections::HashSet<_> =
            (0..64).map(|n| of(&n.to_string()).index).collect();
        assert_eq!(used.len(), 4);
        assert!(of("a").fixed, "a retry keeps to it");
    }

    #[test]
    fn a_function_chooses_and_may_be_wrong() {
        let message = Message::new("t", "x").key("3");
        let third = QueueSelector::by(|queues, message| {
            assert_eq!(queues.len(), 4);
            message.keys[0].parse().unwrap()
        });
        assert_eq!(chosen(&third, &message, 0), QueueChoice { index: 3, fixed: true });
        let wrong = QueueSelector::by(|queues, _| queues.len());
        let end = wrong.choose(&queues(), &message, 0);
        assert!(matches!(end, Err(Error::Selector { chosen: 4, count: 4 })));
    }

    #[test]
    fn random_choices_are_within_the_list() {
        let message = Message::new("t", "x");
        let used: std::collections::HashSet<_> =
            (0..200).map(|n| chosen(&QueueSelector::random(), &message, n).index).collect();
        assert_eq!(used, (0..4).collect());
    }
}
