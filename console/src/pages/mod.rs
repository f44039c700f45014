//! The read-only pages. Each shows the data that it could fetch, below any failures.

pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod dead_letters;
pub(crate) mod groups;
pub(crate) mod message;
mod progress;
pub(crate) mod search;
mod stuck;
pub(crate) mod timers;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;

/// Width of a chart that fills a row, in SVG units.
const FULL_WIDTH: u32 = 1080;
/// Width of a chart that shares its row.
const HALF_WIDTH: u32 = 520;
