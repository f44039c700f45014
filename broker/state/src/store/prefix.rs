//! The first byte of each key in [`Family::State`].

use super::kv::Family;

/// Defines each prefix, and its name in `broker inspect`.
macro_rules! prefixes {
    ($($prefix:ident = $byte:literal, $name:literal;)*) => {
        $(pub(crate) const $prefix: u8 = $byte;)*

        #[deny(unreachable_patterns, reason = "two records have the same prefix")]
        fn name(prefix: u8) -> Option<&'static str> {
            match prefix {
                $($prefix => Some($name),)*
                _ => None,
            }
        }
    };
}

// Prefixes are persisted: never reuse one.
prefixes! {
    FRONTIER = 0x00, "frontier";
    MEMBERSHIP = 0x01, "membership";
    TOPIC = 0x02, "topic";
    CONSUMER_GROUP = 0x03, "consumer-group";
    QUEUE_HEAD = 0x04, "queue-head";
    PROGRESS = 0x05, "progress";
    IN_FLIGHT = 0x06, "in-flight";
    DEAD_LETTER = 0x10, "dead-letter";
    REDRIVE = 0x11, "redrive";
    EXCLUSIVE = 0x12, "exclusive-range";
    RETRY = 0x13, "retry";
    RESENT = 0x14, "resent";
    COPY = 0x15, "copy";
    COPY_TOTAL = 0x16, "copy-total";
    TIMER = 0x18, "timer";
    TIMER_COUNTERS = 0x19, "timer-counters";
    TIMER_COUNT = 0x1a, "timer-count";
    RECALLED = 0x1b, "recalled";
    HALF = 0x20, "half";
    RESOLUTION = 0x21, "resolution";
    HALF_KEY = 0x22, "half-key";
    RESET = 0x28, "reset";
    QUEUE_LOCK = 0x29, "queue-lock";
    DELETION_FORK = 0x2a, "deletion-fork";
    RESTORE_FORK = 0x2b, "restore-fork";
    ADMISSION = 0x2c, "admission";
    RESUMPTION = 0x2d, "resumption";
    SEND_TOTAL = 0x2e, "send-total";
    FORMER_READERS = 0x2f, "former-readers";
    TOPIC_METADATA = 0x30, "topic-standing";
    GROUP_METADATA = 0x31, "group-standing";
    NEXT_IDS = 0x32, "next-ids";
    QUOTA = 0x33, "quota";
    QUEUE_CONFIG = 0x34, "queue-config";
    SUBSCRIPTION = 0x35, "subscription";
    RESTORE_POINT = 0x36, "restore-point";
    HISTORY = 0x37, "history";
    TICKET_SHIFT = 0x38, "ticket-shift";
    LOST_RANGE = 0x39, "lost-range";
    WIDE_TICKETS = 0x3a, "wide-tickets";
    RELEASED_BELOW = 0x3b, "released-below";
    RETAINED = 0x3c, "retained";
    SEGMENT_START = 0x3d, "segment-start";
    RETENTION_COUNTERS = 0x3e, "retained-mark";
    AGREED_LIMITS = 0x3f, "agreed-limits";
    SETTING = 0x44, "setting";
    LIVE_SETTING = 0x45, "live-setting";
    USER = 0x46, "user";
    TOMBSTONE = 0x47, "tombstone";
    LITE_TOPIC = 0x48, "lite-topic";
    LITE_NEXT_QUEUE = 0x49, "lite-next-queue";
    LITE_SUBSCRIPTION = 0x4a, "lite-subscription";
    TOPIC_ATTRIBUTES = 0x4b, "topic-attributes";
    GROUP_ATTRIBUTES = 0x4c, "group-attributes";
    TOPIC_OPTIONS = 0x4d, "topic-options";
    GROUP_OPTIONS = 0x4e, "group-options";
    OTHER_HOSTS = 0x4f, "other-hosts";
    TRAFFIC = 0x50, "traffic";
    KEY_WINDOW = 0x51, "key-window";
    HANDOVER = 0x52, "handover";
    PLACEMENT_HISTORY = 0x53, "placement-history";
    ROLLOUT_FILTERS = 0x54, "rollout-filters";
    SET_ASIDE = 0x55, "set-aside";
    MISSED_DELETION = 0x56, "missed-deletion";
    KEPT_UNREAD = 0x57, "kept-unread";
    LAST_ACTIVE = 0x58, "last-active";
    EXPIRED_UNREAD = 0x59, "expired-unread";
    FORGOTTEN = 0x5a, "forgotten";
    DIVISION = 0x5b, "division";
    LEVEL = 0x5f, "level";
    TIER = 0x60, "tier";
    TIERED_TOPIC = 0x61, "tiered-topic";
    TIER_DROPPED = 0x62, "tier-dropped";
    TIER_OBJECT = 0x63, "tier-object";
}

/// The name of the kind of record that has this key.
#[must_use]
pub fn kind(family: Family, key: &[u8]) -> &'static str {
    match family {
        Family::State => key.first().copied().and_then(name).unwrap_or("unknown"),
        _ => family.name(),
    }
}
