//! Finds and changes topics, consumer groups and their settings.

mod find_topic;
pub mod groups;
mod lanes;
mod options;
mod put_queues;
pub mod routes;
mod settings;
mod specs;
pub mod task;
pub mod topics;

pub(crate) use find_topic::{AUTO_CREATED_VERSION, CLASSIC_QUEUES};
pub(crate) use groups::GroupSpec;
pub use routes::member;
pub(crate) use routes::route;
pub(crate) use specs::PutSpec;

use std::sync::Arc;

use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct CatalogOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
}
