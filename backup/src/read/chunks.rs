//! Reads a backup's log in order. Chunks overlap where an upload was repeated.

use std::ops::Range;

use bytes::Bytes;
use commitlog::{ChunkVerifier, EntryInfo, Spans, position::LogOffset};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use super::backup::{Backup, PARALLEL_READS, read_data};
use crate::{
    error::Error,
    format::{LOG, chunk_name, chunk_range},
    store::Store,
};

/// A range of the log, and the chunk that holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) range: Range<u64>,
    /// The range of the chunk; `None` if there is none.
    pub(super) chunk: Option<Range<u64>>,
    /// Which of the head's bases has the chunk; beyond them, the backup itself.
    source: usize,
}

impl Piece {
    pub(super) fn name(&self) -> String {
        chunk_name(self.chunk.as_ref().unwrap_or(&self.range))
    }

    /// Its bytes among those of its chunk, which may be truncated.
    pub(super) fn slice(&self, chunk: &Bytes) -> Bytes {
        let start = self.chunk.as_ref().unwrap_or(&self.range).start;
        let at = |offset| usize::try_from(offset - start).unwrap_or(usize::MAX).min(chunk.len());
        chunk.slice(at(self.range.start)..at(self.range.end))
    }

    /// The entries of `data`, if it is intact and complete.
    pub(crate) fn entries(&self, data: &[u8], segment_size: u64) -> Option<Vec<EntryInfo>> {
        let mut verifier = ChunkVerifier::new(segment_size, LogOffset(self.range.start));
        verifier.verify(data).ok().filter(|_| verifier.offset().0 == self.range.end)
    }

    /// Its part from `offset` on.
    pub(super) fn starting_at(&self, offset: u64) -> Piece {
        Piece {
            range: offset.clamp(self.range.start, self.range.end)..self.range.end,
            ..self.clone()
        }
    }
}

/// The verified bytes of a piece, and their entries.
pub(super) type Contents = (Bytes, Vec<EntryInfo>);

/// Pieces for all of `required`, and for the log beyond it as far as it is contiguous. `chunks` are
/// sorted by their start.
pub(crate) fn plan(chunks: &[Piece], required: Range<u64>) -> Vec<Piece> {
    let mut at = required.start;
    let mut pieces = Vec::new();
    let mut chunks = chunks.iter().peekable();
    loop {
        let begun = std::iter::from_fn(|| chunks.next_if(|chunk| chunk.range.start <= at));
        let piece =
            match begun.max_by_key(|piece| piece.range.end).filter(|piece| piece.range.end > at) {
                Some(chunk) => chunk.starting_at(at),
                None if at >= required.end => return pieces,
                None => {
                    let end =
                        chunks.peek().map_or(u64::MAX, |next| next.range.start).min(required.end);
                    Piece { range: at..end, chunk: None, source: usize::MAX }
                }
            };
        at = piece.range.end;
        pieces.push(piece);
    }
}

/// Like [`plan`], without the segments in `unneeded`, which all lie before the end of `required`.
pub(super) fn plan_without(chunks: &[Piece], required: Range<u64>, unneeded: &Spans) -> Vec<Piece> {
    let mut at = required.start;
    let mut rest = chunks;
    let mut pieces = Vec::new();
    for span in unneeded.iter().filter(|span| span.end.0 > required.start) {
        // No chunk crosses segments, so those before the span end before it too.
        let before;
        (before, rest) =
            rest.split_at(rest.partition_point(|chunk| chunk.range.start < span.start.0));
        pieces.extend(plan(before, at..span.start.0));
        at = span.end.0;
    }
    pieces.extend(plan(rest, at..required.end));
    pieces
}

impl Backup {
    /// All its chunks and those that it shares with its bases, sorted by their start.
    pub(crate) async fn chunks(&self) -> Result<Vec<Piece>, Error> {
        let bases = self.head.bases.iter().map(|base| (self.parent.child(&base.id), base.end));
        let sources: Vec<_> = bases.chain([(self.store.clone(), u64::MAX)]).collect();
        let mut chunks = Vec::new();
        for (source, (store, end)) in sources.into_iter().enumerate() {
            let mut objects = store.list(LOG);
            while let Some((name, _)) = objects.try_next().await? {
                if let Some(chunk) = chunk_range(&name).filter(|chunk| chunk.start < end) {
                    let range = chunk.start..chunk.end.min(end);
                    chunks.push(Piece { range, chunk: Some(chunk), source });
                }
            }
        }
        chunks.sort_by_key(|chunk| chunk.range.start);
        Ok(chunks)
    }

    /// The directory in which a piece is, or should be.
    pub(super) fn store_of(&self, piece: &Piece) -> Store {
        let base = match piece.chunk {
            Some(_) => self.head.bases.get(piece.source),
            None => self.head.bases.iter().find(|base| piece.range.start < base.end),
        };
        self.parent.child(base.map_or(&self.id, |base| &base.id))
    }

    pub(crate) async fn read_piece(&self, piece: &Piece) -> Result<Bytes, Error> {
        let store = self.store_of(piece);
        let name = piece.name();
        let chunk = piece.chunk.as_ref().ok_or_else(|| Error::Missing { url: store.url(&name) })?;
        Ok(piece.slice(&read_data(&store, &name, chunk.end - chunk.start).await?))
    }

    /// Reads and verifies consecutive pieces, also those after a damaged one. `local` supplies
    /// those that need no download.
    pub(super) fn read_log<'a>(
        &'a self,
        pieces: Vec<Piece>,
        segment_size: u64,
        local: &'a (dyn Fn(&Piece) -> Option<Bytes> + Sync),
    ) -> BoxStream<'a, (Piece, Result<Contents, Error>)> {
        let reads = stream::iter(pieces).map(move |piece| async move {
            let data = match local(&piece) {
                Some(data) => Ok(data),
                None => self.read_piece(&piece).await,
            };
            (piece, data)
        });
        let mut verifier = ChunkVerifier::new(segment_size, LogOffset(0));
        let verified = reads.buffered(PARALLEL_READS).map(move |(piece, data)| {
            if verifier.offset().0 != piece.range.start {
                verifier = ChunkVerifier::new(segment_size, LogOffset(piece.range.start));
            }
            let corrupt = |problem: String| self.store_of(&piece).corrupt(&piece.name(), problem);
            let contents = data.and_then(|data| match verifier.verify(&data) {
                Ok(entries) if verifier.offset().0 == piece.range.end => Ok((data, entries)),
                Ok(_) => Err(corrupt("it ends within a frame".into())),
                Err(error) => Err(corrupt(error.to_string())),
            });
            (piece, contents)
        });
        verified.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlaps_are_skipped_and_only_required_holes_are_missing() {
        let chunks = [0..4, 0..6, 4..9, 5..7, 12..15, 15..17, 20..22];
        let pieces = plan(
            &chunks.map(|chunk| Piece { range: chunk.clone(), chunk: Some(chunk), source: 0 }),
            0..15,
        );
        let pieces: Vec<_> = pieces
            .into_iter()
            .map(|piece| (piece.range, piece.chunk.map(|chunk| chunk.start)))
            .collect();
        let expected = [
            (0..6, Some(0)),
            (6..9, Some(4)),
            (9..12, None),
            (12..15, Some(12)),
            (15..17, Some(15)),
        ];
        assert_eq!(pieces, expected);
        assert_eq!(plan(&[], 0..3), [Piece { range: 0..3, chunk: None, source: usize::MAX }]);
    }

    #[test]
    fn unneeded_segments_are_neither_read_nor_missing() {
        let chunks = [0..10, 10..20, 20..25, 40..50, 70..75, 75..78];
        let chunks = chunks.map(|range| Piece { chunk: Some(range.clone()), range, source: 0 });
        let unneeded = [0..10, 20..40, 60..70].iter().map(crate::format::offsets).collect();
        let planned = |required| -> Vec<_> {
            let pieces = plan_without(&chunks, required, &unneeded).into_iter();
            pieces.map(|piece| (piece.range, piece.chunk.is_some())).collect()
        };

        let all = [(10..20, true), (40..50, true), (50..60, false), (70..75, true), (75..78, true)];
        assert_eq!(planned(0..75), all);
        assert_eq!(planned(25..75), all[1..]);
        assert_eq!(planned(50..75), all[2..]);
    }
}
