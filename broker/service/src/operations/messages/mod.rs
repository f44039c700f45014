//! Builds the messages that clients receive from the stored ones; the requests and results that
//! several features share.

pub mod assemble;
mod file_parts;
mod filter;
mod interest;
pub(crate) mod key_index;
pub mod request;
mod retries;
mod stored;

pub(crate) use assemble::{Body, Packed};
pub(crate) use file_parts::{FileParts, split_classic_part};
pub(crate) use interest::{Interests, WantedBy};
pub(crate) use key_index::{MORE_KEYS, id_hash};
pub(crate) use request::{PROPOSAL_RESERVE, Pull, ReceiveRequest, Sent, id_of};
pub(crate) use retries::signed;
pub(crate) use stored::StoredMessage;

use std::sync::Arc;

use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct MessageOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
}
