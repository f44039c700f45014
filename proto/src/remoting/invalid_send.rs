//! The errors of translating a classic send.

use super::PROPERTIES_BYTES;
use crate::limits;

/// An invalid classic send.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSend {
    #[error("the message's properties have {0} bytes, over the limit of {PROPERTIES_BYTES}")]
    PropertiesTooLarge(usize),
    #[error("the property {0} is not a number")]
    NotANumber(&'static str),
    #[error("the batch is truncated")]
    Truncated,
    #[error("the batch has more than {} messages", limits::CLASSIC_BATCH)]
    TooManyMessages,
}
