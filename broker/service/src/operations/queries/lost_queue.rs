//! Reads the lost messages of one queue, and goes on past those that are unreadable.

use std::ops::{ControlFlow, Range};

use proto::standby_rpc::Gap;
use proto::{QueueId, QueueOffset, Topic};
use raft::LostEntries;

use super::lost::{Lost, Sink};
use super::query::RESPONSE_BYTES;
use super::{Found, QueryOps};
use crate::machine::{MessageRef, QueueEntry};
use crate::operations::messages::StoredMessage;
use crate::replica::error::store;
use crate::replica::{Error, ResponseSize};

/// Entries that are read at a time.
const STEP: usize = 256;

pub(super) struct QueueScan<'a> {
    pub(super) ops: &'a QueryOps,
    pub(super) topic: &'a Topic,
    pub(super) queue: QueueId,
    pub(super) lost: LostEntries,
}

impl QueueScan<'_> {
    pub(super) fn run(&self, sink: Sink<'_>) -> Result<ControlFlow<()>, Error> {
        let held = self.ops.view.read(|state| state.topic(self.topic)?.offsets(self.queue));
        let Some(held) = held else { return Ok(ControlFlow::Continue(())) };
        let mut unread = self.first_offset()?.max(held.start)..held.end;

        // Only the promoted history knows whether it has the deleted offsets. It cannot tell for a
        // lite topic, whose queue id may differ there.
        let may_have_expired =
            unread.start == held.start && held.start.0 > 0 && !proto::lite::is_lite(self.queue);
        let mut page = if may_have_expired {
            self.gap(QueueOffset(0)..held.start, None)
        } else {
            Lost::Messages(self.topic.clone(), Vec::new())
        };

        while sink(page).is_continue() {
            if unread.is_empty() {
                return Ok(ControlFlow::Continue(()));
            }
            page = self.next_page(&mut unread)?;
        }
        Ok(ControlFlow::Break(()))
    }

    /// No lost message precedes this offset.
    fn first_offset(&self) -> Result<QueueOffset, Error> {
        let view = &self.ops.view;
        let since = self.lost.since;

        view.seek_blocking(self.topic, self.queue, since).or_else(|error| {
            let start = view.read(|state| state.object_start_at(self.topic, self.queue, since));
            start.map_err(|error| store(&error))?.ok_or(error)
        })
    }

    /// Takes at least one offset from `unread`.
    fn next_page(&self, unread: &mut Range<QueueOffset>) -> Result<Lost, Error> {
        let view = &self.ops.view;
        let start = unread.start;
        view.read_ahead(self.topic, self.queue, start);

        match view.fetching_blocking(|| view.queue_entries(self.topic, self.queue, start, STEP)) {
            Ok((_, entries)) if entries.is_empty() => {
                unread.start = unread.end;
                Ok(self.gap(start..unread.end, None))
            }
            Ok((_, entries)) => Ok(self.read(entries, unread)),
            Err(error) => {
                unread.start = self.end_of_failure(start)?.unwrap_or(unread.end);
                Ok(self.gap(start..unread.start, Some(&error)))
            }
        }
    }

    /// A page ends before an unreadable message, so that the next page is its gap.
    fn read(&self, entries: Vec<QueueEntry>, unread: &mut Range<QueueOffset>) -> Lost {
        let mut found = Vec::new();
        let mut bytes = 0;

        for entry in entries {
            unread.start = entry.offset.next();
            // An earlier delayed or half message is still pending in the new history.
            if entry.position < self.lost.start || entry.visible < self.lost.since {
                continue;
            }

            let mut size = ResponseSize::unlimited();
            let message = self.ops.view.fetching_blocking(|| {
                let at = MessageRef::new(self.queue, &entry);
                let Some(bytes) = self.ops.view.read_message(self.topic, at)? else {
                    return Ok(None);
                };
                let stored = StoredMessage { topic: self.topic, at, bytes: &bytes };
                self.ops.messages.with_file_parts(stored, entry.visible, &mut size)
            });
            match message {
                Ok(Some((message, parts))) => {
                    found.push((Found { queue: self.queue, entry, message }, parts));
                }
                failed if found.is_empty() => {
                    return self.gap(entry.offset..unread.start, failed.err().as_ref());
                }
                _ => {
                    unread.start = entry.offset;
                    break;
                }
            }

            bytes += size.bytes();
            if bytes >= RESPONSE_BYTES {
                break;
            }
        }
        Lost::Messages(self.topic.clone(), found)
    }

    /// The end of the failing blocks at `start`, or of their object if the store has not responded.
    /// `None` unless that message is offloaded.
    fn end_of_failure(&self, start: QueueOffset) -> Result<Option<QueueOffset>, Error> {
        let view = &self.ops.view;
        let object = view.read(|state| state.object_of(self.topic, self.queue, start));
        let Some(object) = object.map_err(|error| store(&error))? else { return Ok(None) };

        let end = object.record.range(self.queue).end;
        let mut offsets = (start.0..end.0).map(QueueOffset);
        let next = offsets.find(|offset| !view.is_failing((object.id.topic, self.queue, *offset)));
        Ok(Some(next.filter(|next| *next > start).unwrap_or(end)))
    }

    /// Without an `error`, the messages are no longer retained.
    fn gap(&self, offsets: Range<QueueOffset>, error: Option<&Error>) -> Lost {
        let gap = Gap {
            queue_id: self.queue.0,
            start_offset: offsets.start.0,
            end_offset: offsets.end.0,
            reason: error.map_or_else(|| "expired or deleted".to_owned(), ToString::to_string),
            is_deleted: error.is_none(),
            parted_ms: self.lost.since.0,
            ..Default::default()
        };
        Lost::Gap(self.topic.clone(), gap)
    }
}
