//! The readers that a topic had when it was deleted. Feature level 11.

use bytes::{BufMut, BytesMut};

use crate::machine::base::codec::count_u16;
use crate::machine::base::{DecodeError, Input};

/// A consumer group, or one of its clients. Both are named by their hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerReader {
    pub group: u64,
    /// 0 if only the consumer group is known.
    pub client: u64,
}

/// A sorted list, without repeats.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FormerReaders(Vec<FormerReader>);

impl FormerReaders {
    /// Maximum readers of one topic.
    pub const MAX: usize = 4096;
    const READER_BYTES: usize = 16;

    /// `None` if there are more than [`Self::MAX`].
    pub fn new(mut readers: Vec<FormerReader>) -> Option<Self> {
        readers.sort_unstable();
        readers.dedup();
        (readers.len() <= Self::MAX).then_some(Self(readers))
    }

    pub fn as_slice(&self) -> &[FormerReader] {
        &self.0
    }

    pub fn contains(&self, reader: FormerReader) -> bool {
        self.0.binary_search(&reader).is_ok()
    }

    pub fn has_group(&self, group: u64) -> bool {
        self.0.binary_search_by_key(&group, |reader| reader.group).is_ok()
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.0.len()));
        for reader in &self.0 {
            out.put_u64(reader.group);
            out.put_u64(reader.client);
        }
    }

    pub(crate) fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let mut readers = input.list(Self::READER_BYTES, |input| {
            Ok(FormerReader { group: input.u64()?, client: input.u64()? })
        })?;

        readers.sort_unstable();
        readers.dedup();
        Ok(Self(readers))
    }
}
