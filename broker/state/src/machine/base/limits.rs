//! Limits of one broker group's state. They affect command outcomes, so all replicas must agree on
//! them: changing one changes the meaning of the log.

use std::time::Duration;

/// Topics.
pub const TOPICS: u32 = 100_000;
/// Queues of all topics.
pub const QUEUES: u32 = 1_000_000;
/// Lite topics of all parent topics, at about 250 bytes of memory each.
pub const LITE_TOPICS: usize = proto::limits::LITE_TOPICS;
/// Pairs of a client and a lite topic that it subscribes to, at about 200 bytes of memory each.
pub(crate) const LITE_SUBSCRIPTIONS: usize = 2_000_000;
/// Lite subscriptions of one consumer group.
pub(crate) const LITE_SUBSCRIPTIONS_PER_GROUP: usize = 1_000_000;
/// Consumer groups.
pub(crate) const CONSUMER_GROUPS: u32 = 100_000;
/// Quotas of topics, consumer groups and clients.
pub(crate) const QUOTAS: u32 = 100_000;
/// Broker settings changed at run time.
pub(crate) const LIVE_SETTINGS: u32 = 256;
/// Unacknowledged deliveries of one consumer group in one queue. At the limit, the queue delivers
/// no new messages until some are acknowledged.
pub const IN_FLIGHT_PER_QUEUE: u32 = 65_536;
/// In-flight records of the broker group, at about 200 bytes of memory each. Beyond it, consumer
/// groups are held to [`IN_FLIGHT_RESERVE`]; at feature level 1 they get nothing.
pub const IN_FLIGHT: usize = 1_000_000;
/// In-flight records of one consumer group. A record covers up to 64 messages.
pub const IN_FLIGHT_PER_GROUP: usize = 131_072;
/// In-flight records reserved for each consumer group, regardless of other groups' usage.
pub(crate) const IN_FLIGHT_RESERVE: usize = 2_048;

/// Pending delayed messages. They are kept in the store, at about 60 bytes each.
pub const TIMERS: u64 = 100_000_000;
/// How long after its due time a delayed message is still reported as recalled or delivered, in log
/// time.
pub(crate) const RECALL_WINDOW: Duration = Duration::from_hours(24);
/// How long a send is deduplicated, in log time.
pub const DEDUPE_WINDOW: Duration = Duration::from_secs(10 * 60);
/// How many of the latest sends are deduplicated. They are kept in memory, at 40 bytes each.
pub(crate) const DEDUPE_SENDS: u64 = 1 << 20;
/// Unresolved transactions of one topic, including parked ones. The broker group has room for twice
/// as many, and a topic gets no more once it holds as many as are left. Below feature level 12, all
/// topics share this number. They are kept in memory, at 250 bytes each.
pub const TRANSACTIONS: u32 = 262_144;
/// How long a transaction's resolution is retained, in log time.
pub(crate) const RESOLUTION_WINDOW: Duration = Duration::from_hours(24);
/// How many of the latest resolutions are retained. They are kept in memory, at 70 bytes each.
pub(crate) const RESOLUTIONS: usize = 262_144;

/// How long a queue lock lasts. Classic clients renew it every 20 s and trust it for 30 s.
pub(crate) const QUEUE_LOCK: Duration = Duration::from_secs(60);

/// Queue locks of all consumer groups; further ones are not granted.
pub(crate) const QUEUE_LOCKS: usize = 262_144;

const _: () = assert!((IN_FLIGHT_PER_QUEUE as usize) < IN_FLIGHT);

/// The counts above, as the state reads them. Only tests use other values, so that they can reach
/// them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) topics: u32,
    pub(crate) queues: u32,
    pub(crate) lite_topics: usize,
    pub(crate) lite_subscriptions: usize,
    pub(crate) lite_subscriptions_per_group: usize,
    pub(crate) consumer_groups: u32,
    pub(crate) quotas: u32,
    pub(crate) live_settings: u32,
    pub(crate) in_flight_per_queue: u32,
    pub(crate) in_flight: usize,
    pub(crate) in_flight_per_group: usize,
    pub(crate) in_flight_reserve: usize,
    pub(crate) timers: u64,
    pub(crate) dedupe_sends: u64,
    pub(crate) transactions: u32,
    pub(crate) resolutions: usize,
    pub(crate) queue_locks: usize,
    pub(crate) users_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            topics: TOPICS,
            queues: QUEUES,
            lite_topics: LITE_TOPICS,
            lite_subscriptions: LITE_SUBSCRIPTIONS,
            lite_subscriptions_per_group: LITE_SUBSCRIPTIONS_PER_GROUP,
            consumer_groups: CONSUMER_GROUPS,
            quotas: QUOTAS,
            live_settings: LIVE_SETTINGS,
            in_flight_per_queue: IN_FLIGHT_PER_QUEUE,
            in_flight: IN_FLIGHT,
            in_flight_per_group: IN_FLIGHT_PER_GROUP,
            in_flight_reserve: IN_FLIGHT_RESERVE,
            timers: TIMERS,
            dedupe_sends: DEDUPE_SENDS,
            transactions: TRANSACTIONS,
            resolutions: RESOLUTIONS,
            queue_locks: QUEUE_LOCKS,
            users_bytes: proto::limits::ALL_USERS_BYTES,
        }
    }
}
