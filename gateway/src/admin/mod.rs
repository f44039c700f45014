//! Administration at an access point: each call goes to the leaders of the broker groups concerned,
//! and their answers become one.

mod calls;
mod erased;
mod fanout;
mod lite;
mod members;
mod merge;
mod nodes;
mod official;
mod protected;
mod queries;
mod queue_counts;
mod queues;
mod service;
mod settings;
mod switch;
mod topics;
mod users;

pub(crate) use self::fanout::Fanout;
pub use self::{
    nodes::NodeAdmin, official::OfficialAdmin, protected::Protected, service::AdminFanout,
    switch::AdminSwitch,
};
