//! The read-only pages. Each shows the data that it could fetch, below any failures.

mod checks;
pub(crate) mod clients;
mod cluster;
pub(crate) mod dead_letters;
mod differences;
pub(crate) mod download;
pub(crate) mod groups;
mod handovers;
mod holds;
mod leftovers;
pub(crate) mod lite_topics;
pub(crate) mod message;
mod obstacles;
pub(crate) mod overview;
pub(crate) mod pending;
mod quotas;
pub(crate) mod search;
mod standby;
pub(crate) mod stats;
mod timeline;
pub(crate) mod timers;
mod topic_settings;
pub(crate) mod topics;
mod tracks;
pub(crate) mod transactions;
mod unreached;
pub(crate) mod users;

/// Width of a chart that fills a row, in SVG units.
const FULL_WIDTH: u32 = 1080;
/// Width of a chart that shares its row.
const HALF_WIDTH: u32 = 520;
