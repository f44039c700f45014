//! The admin API of an access point: each call goes to the leaders of the broker groups involved,
//! and their responses are merged.

pub(crate) mod audit;
mod calls;
mod erased;
mod fanout;
mod group_options;
mod handovers;
mod inspection;
mod lite;
mod members;
mod merge;
mod messages;
mod newer_calls;
mod nodes;
mod official;
mod protected;
mod queries;
mod queue_counts;
mod queues;
mod replicas;
mod rpcs;
mod service;
mod settings;
mod specs;
mod switch;
mod topics;
mod users;

pub(crate) use self::fanout::Fanout;
pub use self::{
    audit::{Origin, audit_backup},
    nodes::NodeAdmin,
    official::OfficialAdmin,
    protected::Protected,
    service::AdminFanout,
    switch::AdminSwitch,
};
