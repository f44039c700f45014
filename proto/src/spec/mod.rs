//! The specifications of topics and consumer groups. No I/O.
//!
//! Users see one specification for each topic (`TopicSpec`) and consumer group (`GroupSpec`). A
//! broker group stores it in parts, each with a version, so that changes of different parts
//! do not undo each other:
//!
//! | of a | parts |
//! |---|---|
//! | topic | the route, with this host's counts and options and the topic's keys; the retention; the attributes |
//! | consumer group | the order and retry policy; the switch; the options; the attributes |
//!
//! A change gives the parts that it names one new version. Between broker groups, the higher version
//! of each part wins.

mod changes;
mod differences;
mod group;
mod hosts;
mod lane;
mod listing;
mod order;
#[cfg(test)]
mod tests;
mod topic;
mod values;

pub use self::{
    changes::{group_change, table_change},
    differences::{differences, group_settings, topic_settings},
    group::{DEFAULT_ATTEMPTS, DEFAULT_BACKOFF_MS, InvalidSpec, POP, PULL, StoredGroup},
    listing::Catalog,
    order::Order,
    topic::{StoredTopic, attribute_changes, changed_attributes, explicit, validate_topic},
    values::{FOREVER, format_duration, permission_word, type_names},
};
