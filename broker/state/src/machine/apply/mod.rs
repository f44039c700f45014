//! The table of commands, the apply loop and the digest.

pub(crate) mod adapter;
#[cfg(test)]
mod aging_test;
#[cfg(test)]
mod checksums_test;
#[cfg(test)]
mod classic_test;
#[cfg(test)]
mod codec_test;
#[cfg(test)]
mod deferred_test;
mod digest;
pub(crate) mod entries;
#[cfg(test)]
mod fifo_test;
#[cfg(any(test, count_steps))]
pub(crate) mod generator_test;
#[cfg(test)]
mod golden_test;
#[cfg(test)]
mod keys_test;
mod lanes;
#[cfg(test)]
mod lanes_test;
#[cfg(test)]
mod limits_test;
mod lite;
pub(crate) mod mark;
mod raise_level;
mod rollouts;
#[cfg(test)]
mod rollouts_test;
#[cfg(any(test, feature = "test-support"))]
pub mod script;
pub(crate) mod table;
#[cfg(test)]
mod tier_test;
