//! Items that only RaftMQ's own crates use. They are no interface, and change with any release.

pub use crate::error_chain::ErrorChain;
pub use crate::files::replace_file;
pub use crate::legacy::raft_metadata;
pub use crate::legacy::refusal::Cause;
pub use crate::locks::Unpoisoned;
pub use crate::remoting::wide_ticket::{WideTicket, topic_id_in};
pub use crate::token_bucket::{Overflow, TokenBucket};

/// The identity of this build.
pub mod build_info {
    pub use crate::build_info::{FEATURE_LEVEL, current, describe, set_commit, version_text};
}

/// The rules of imported messages.
pub mod import {
    pub use crate::import::{MESSAGES, check};
}

/// The attributes of lite consumer groups.
pub mod lite {
    pub use crate::lite::attributes::BIND_TOPIC;
    pub use crate::lite::wildcard::{AllGroupAttributes, WILDCARD};
}

/// The placement of message groups and deduplication keys.
pub mod placement {
    pub use crate::placement::{
        dedup::{DEFAULT_MAX_KEYS, DEFAULT_WINDOW_MS, DedupRule, EXACT_KEYS_LEVEL, Identity},
        digests::Digests,
        history::{Arrival, MAX_EPOCHS},
        table::{LEVEL, MAX_QUEUES, writable},
    };
}

/// Standbys in a second region.
pub mod standby {
    pub use crate::standby::{LEVEL, epoch_of, first_term, standing_name};
}

/// The specifications of topics and consumer groups.
pub mod spec {
    pub use crate::spec::{
        changes::{group_change, table_change},
        differences::{differences, group_settings, topic_settings},
        group::{DEFAULT_ATTEMPTS, DEFAULT_BACKOFF_MS, InvalidSpec, POP, PULL, StoredGroup},
        listing::{CATCH_UP_LEVEL, Catalog, LEVEL},
        topic::{StoredTopic, attribute_changes, changed_attributes, explicit, validate_topic},
        values::{FOREVER, format_duration, permission_word, type_names},
    };
}

/// Message traces.
pub mod trace {
    pub use crate::trace::{
        LEVEL, TOOL_CLIENT_PREFIX, TOPIC, is_traced,
        records::{
            gap_key, has_records, id_key, index_keys, message_key, offset_keys, push_record,
            read_records,
        },
        rocketmq::{is_consume_step, push_rocketmq_line, read_client_events},
        summary::Summary,
        timeline::{
            Passage, consumer_of, gap_event, has_history, has_several_messages, is_failure, merge,
            passage, position,
        },
        trace_topic,
    };
}

/// The differences between replicas.
pub mod differences {
    pub use crate::differences::{describe, find, nodes};
}

/// The limits within which a batch of sends waits for the producers that the previous one has just acknowledged.
pub mod linger {
    pub use crate::linger::{ENOUGH_SENDS, MAX_WAIT, MIN_SENDS};
}
