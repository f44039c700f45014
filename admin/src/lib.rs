//! The client of the admin API that `mqadmin` and the console share, and the wording of its results.
//!
//! Servers compute plans, outcomes and findings. This crate fetches and words them, so that a front
//! end only parses its input and renders texts. See `docs/decisions/0071-one-admin-plane.md`.
//!
//! | module | purpose |
//! |---|---|
//! | `client` | the RPCs by their request types, and the trait that a front end implements |
//! | `operation` | plans and applies an operation, page by page |
//! | `pending` | searches delayed and half messages |
//! | `wording` | the English texts of counts, outcomes, findings and causes of errors |

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod client;
mod operation;
mod pending;
pub mod wording;

pub use self::{
    client::{Call, Client, Effect, MAX_RESPONSE_BYTES, Speed},
    operation::Summary,
    pending::{PendingMatch, PendingSearch, find_pending},
};
