//! The command line: its definition, examples and compatibility with RocketMQ.

pub(super) mod completion;
mod help;
pub(super) mod manual;
pub(super) mod parser;
mod rocketmq;
