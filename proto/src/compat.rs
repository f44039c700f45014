//! Released names that were replaced.

use bytes::Bytes;

#[doc(hidden)]
pub use crate::NameKind as Word;
use crate::{
    EncodedMessage, Filter, Timestamp,
    encoded_message::Malformed,
    operator::OperatorSecret,
    wire::{Mismatch, Versions},
};

#[doc(hidden)]
impl Filter {
    pub fn sift<'a>(&self, message: &'a Bytes) -> Result<Option<EncodedMessage<'a>>, Malformed> {
        self.read_matching(message)
    }
}

#[doc(hidden)]
impl OperatorSecret {
    pub fn proof(&self, now: Timestamp) -> String {
        self.token(now)
    }
}

#[doc(hidden)]
impl Versions {
    #[must_use]
    pub fn told(oldest: u32, newest: u32) -> Versions {
        Self::advertised(oldest, newest)
    }

    pub fn meet(self, theirs: Versions) -> Result<u32, Mismatch> {
        self.negotiate(theirs)
    }
}
