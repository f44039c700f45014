//! The table of commands, their encoding, and their results.

#[cfg(test)]
mod classic_test;
pub(crate) mod codec;
#[cfg(test)]
mod codec_test;
#[cfg(test)]
mod fifo_test;
pub(crate) mod level;
pub(crate) mod mark;
pub(crate) mod outcome;
pub(crate) mod table;
