//! The hash function of digests.

use std::fmt;

/// A non-cryptographic hasher over 64-bit words: it detects accidents, not tampering. Its output is
/// persisted in queue heads and the frontier, so the algorithm must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DigestHasher(pub(crate) u64);

impl DigestHasher {
    #[must_use]
    pub(crate) fn word(self, word: u64) -> Self {
        let mixed = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self(mixed ^ (mixed >> 29))
    }

    #[must_use]
    pub(crate) fn bytes(self, bytes: &[u8]) -> Self {
        bytes.chunks(8).fold(self.word(bytes.len() as u64), |fold, chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            fold.word(u64::from_be_bytes(word))
        })
    }
}

/// A hash of all observable state. Replicas that applied the same entries have the same digest,
/// regardless of batching and restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest(pub(crate) u64);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
