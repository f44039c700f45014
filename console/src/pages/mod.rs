//! The pages that only read. Each shows what it could get, below the failures of the rest.

pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod dead_letters;
pub(crate) mod groups;
pub(crate) mod message;
pub(crate) mod search;
mod stuck;
pub(crate) mod timers;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;

/// Of a chart that has a row to itself, in SVG units.
const FULL_WIDTH: u32 = 1080;
/// Of one that shares its row.
const HALF_WIDTH: u32 = 520;
