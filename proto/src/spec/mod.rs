//! The specifications of topics and consumer groups. No I/O.
//!
//! Users see one specification for each topic (`TopicSpec`) and consumer group (`GroupSpec`). A
//! broker group stores it in parts, each with a version, because the released RPCs write one part
//! at a time:
//!
//! | of a | parts |
//! |---|---|
//! | topic | the route, with this host's counts and options and the topic's keys; the retention; the attributes |
//! | consumer group | the order and retry policy; the switch; the options; the attributes |
//!
//! A change gives the parts that it names one new version. Between broker groups, the higher version
//! of each part wins.

pub(crate) mod changes;
pub(crate) mod differences;
pub(crate) mod group;
mod hosts;
pub(crate) mod listing;
#[cfg(test)]
mod tests;
pub(crate) mod topic;
pub(crate) mod values;
