//! Linearizable reads (ReadIndex).

pub(crate) mod barrier;
pub(crate) mod rounds;
