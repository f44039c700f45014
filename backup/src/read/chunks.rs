//! Reads a backup's log in order. Chunks overlap where an upload was repeated.

use std::ops::Range;

use bytes::Bytes;
use commitlog::{ChunkVerifier, EntryInfo, position::LogOffset};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use super::backup::{Backup, PARALLEL_READS};
use crate::{
    error::Error,
    format::{LOG, chunk_name, chunk_range},
};

/// The next bytes of the log, and the chunk that ends with them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) range: Range<u64>,
    /// `None` if no chunk holds them.
    chunk_start: Option<u64>,
}

/// The verified bytes of a piece, and their entries.
pub(super) type Contents = (Bytes, Vec<EntryInfo>);

/// Pieces for all of `required`, and for the log beyond it as far as it is contiguous. `chunks` are
/// sorted by their start.
pub(super) fn plan(chunks: &[Range<u64>], required: Range<u64>) -> Vec<Piece> {
    let (mut at, mut pieces) = (required.start, Vec::new());
    let mut chunks = chunks.iter().peekable();
    loop {
        let begun = std::iter::from_fn(|| chunks.next_if(|chunk| chunk.start <= at));
        let piece = match begun.max_by_key(|chunk| chunk.end).filter(|chunk| chunk.end > at) {
            Some(chunk) => Piece { range: at..chunk.end, chunk_start: Some(chunk.start) },
            None if at >= required.end => return pieces,
            None => {
                let end = chunks.peek().map_or(required.end, |next| next.start.min(required.end));
                Piece { range: at..end, chunk_start: None }
            }
        };
        at = piece.range.end;
        pieces.push(piece);
    }
}

impl Backup {
    /// The ranges of all chunks, sorted by their start.
    pub(super) async fn chunks(&self) -> Result<Vec<Range<u64>>, Error> {
        let ranges = self.store.list(LOG).try_filter_map(async |(name, _)| Ok(chunk_range(&name)));
        let mut ranges: Vec<_> = ranges.try_collect().await?;
        ranges.sort_by_key(|range| range.start);
        Ok(ranges)
    }

    /// Reads and verifies consecutive pieces, also those after a damaged one.
    pub(super) fn read_log(
        &self,
        pieces: Vec<Piece>,
        segment_size: u64,
    ) -> BoxStream<'_, (Range<u64>, Result<Contents, Error>)> {
        let reads = stream::iter(pieces).map(move |Piece { range, chunk_start }| async move {
            let name = chunk_name(&(chunk_start.unwrap_or(range.start)..range.end));
            let data = match chunk_start {
                None => Err(Error::Missing { url: self.store.url(&name) }),
                Some(start) => self.read(&name, range.end - start).await.map(|data| {
                    data.slice(usize::try_from(range.start - start).expect("it is in memory")..)
                }),
            };
            (range, name, data)
        });
        let mut verifier = ChunkVerifier::new(segment_size, LogOffset(0));
        let verified = reads.buffered(PARALLEL_READS).map(move |(range, name, data)| {
            if verifier.offset().0 != range.start {
                verifier = ChunkVerifier::new(segment_size, LogOffset(range.start));
            }
            let contents = data.and_then(|data| match verifier.verify(&data) {
                Ok(entries) if verifier.offset().0 == range.end => Ok((data, entries)),
                Ok(_) => Err(self.store.corrupt(&name, "it ends within a frame")),
                Err(error) => Err(self.store.corrupt(&name, error.to_string())),
            });
            (range, contents)
        });
        verified.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlaps_are_skipped_and_only_required_holes_are_missing() {
        let pieces = plan(&[0..4, 0..6, 4..9, 5..7, 12..15, 15..17, 20..22], 0..15);
        let pieces: Vec<_> = pieces.into_iter().map(|it| (it.range, it.chunk_start)).collect();
        let expected = [
            (0..6, Some(0)),
            (6..9, Some(4)),
            (9..12, None),
            (12..15, Some(12)),
            (15..17, Some(15)),
        ];
        assert_eq!(pieces, expected);
        assert_eq!(plan(&[], 0..3), [Piece { range: 0..3, chunk_start: None }]);
    }
}
