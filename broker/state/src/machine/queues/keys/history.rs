//! The records of a restored broker group. Feature level 7.
//!
//! ```text
//! key    37
//! value  began 8 | next id 8 | ticket shift 8 | sends 8 | first and end of the skipped timers 16
//! key    38 | topic id 4 | queue 4 | end offset 8
//! value  ticket shift 8
//! key    39 | start of a lost range 8
//! value  its end 8
//! ```

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::{Buf, TryGetError};
use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

/// The history since the last restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The log time of its first command; stored as 0 until there is one.
    pub began: Option<Timestamp>,
    /// The id of the next command.
    pub(crate) next_id: u64,
    /// Added to the offset in the ticket of each of its messages.
    pub(crate) ticket_shift: u64,
    /// The number of deduplicated sends before it.
    pub(crate) sends: u64,
    /// The timer numbers that the lost history may have used.
    pub(crate) skipped_timers: Range<u64>,
}

impl History {
    pub(crate) fn words(&self) -> [u64; 6] {
        let began = self.began.unwrap_or_default().0;
        let Range { start, end } = &self.skipped_timers;
        [began, self.next_id, self.ticket_shift, self.sends, *start, *end]
    }
}

/// Where a queue ended when a history did.
pub(crate) type QueueEnd = (TopicId, QueueId, QueueOffset);

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Histories {
    /// `None` unless the broker group was restored.
    pub(crate) current: Option<History>,
    /// The ticket shifts of earlier histories.
    pub(crate) shifts: BTreeMap<QueueEnd, u64>,
    /// The end of each lost range of the log, by its start.
    pub(crate) lost: BTreeMap<LogOffset, LogOffset>,
}

impl Histories {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let mut all = Histories::default();
        kv.scan(
            Family::State,
            &[prefix::HISTORY],
            &[prefix::LOST_RANGE + 1],
            &mut |key, value| {
                let read = all.read(key, value).map(ControlFlow::Continue);
                read.map_err(|_| corrupt("history", "it is too short", key))
            },
        )?;
        Ok(all)
    }

    fn read(&mut self, mut key: &[u8], mut value: &[u8]) -> Result<(), TryGetError> {
        let mut word = || value.try_get_u64();
        match key.try_get_u8()? {
            prefix::HISTORY => {
                self.current = Some(History {
                    began: Some(Timestamp(word()?)).filter(|time| time.0 > 0),
                    next_id: word()?,
                    ticket_shift: word()?,
                    sends: word()?,
                    skipped_timers: word()?..word()?,
                });
            }
            prefix::TICKET_SHIFT => {
                let topic = TopicId(key.try_get_u32()?);
                let queue = QueueId(key.try_get_u32()?);
                self.shifts.insert((topic, queue, QueueOffset(key.try_get_u64()?)), word()?);
            }
            _ => drop(self.lost.insert(LogOffset(key.try_get_u64()?), LogOffset(word()?))),
        }
        Ok(())
    }

    /// Writes the current history, whose next id changes with every command.
    pub(crate) fn write(&self, batch: &mut Batch) {
        if let Some(history) = &self.current {
            let value = history.words().map(u64::to_be_bytes);
            batch.put(Family::State, &[prefix::HISTORY], value.as_flattened());
        }
    }

    /// An earlier history with the same end keeps its shift: this one added nothing.
    pub(crate) fn add_shift(&mut self, batch: &mut Batch, end: QueueEnd, shift: u64) {
        let topic = end.0.0.to_be_bytes();
        let queue = end.1.0.to_be_bytes();
        let offset = end.2.0.to_be_bytes();
        let key = [&[prefix::TICKET_SHIFT][..], &topic, &queue, &offset].concat();
        batch.put(Family::State, &key, &self.shifts.entry(end).or_insert(shift).to_be_bytes());
    }

    /// Merges `range` with those that it touches, and drops those below `floor`.
    pub(crate) fn add_lost(
        &mut self,
        batch: &mut Batch,
        mut range: Range<LogOffset>,
        floor: LogOffset,
    ) {
        let key = |start: LogOffset| [&[prefix::LOST_RANGE][..], &start.0.to_be_bytes()].concat();
        for (start, _) in self.lost.extract_if(..floor, |_, end| *end <= floor) {
            batch.delete(Family::State, &key(start));
        }
        while let Some((&start, &end)) = self.lost.range(..=range.end).next_back()
            && end >= range.start
        {
            self.lost.remove(&start);
            batch.delete(Family::State, &key(start));
            range = range.start.min(start)..range.end.max(end);
        }
        self.lost.insert(range.start, range.end);
        batch.put(Family::State, &key(range.start), &range.end.0.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        let began = Some(Timestamp(1));
        let history =
            History { began, next_id: 2, ticket_shift: 3, sends: 4, skipped_timers: 5..6 };
        let mut all = Histories { current: Some(history), ..Histories::default() };
        all.write(&mut batch);
        all.add_shift(&mut batch, (TopicId(1), QueueId(2), QueueOffset(3)), 4);
        for (start, end, floor) in [(1, 2, 0), (7, 9, 2), (5, 8, 2)] {
            all.add_lost(&mut batch, LogOffset(start)..LogOffset(end), LogOffset(floor));
        }
        kv.write(&batch).unwrap();
        for (key, words) in [
            (&b"\x37"[..], &[1_u64, 2, 3, 4, 5, 6][..]),
            (b"\x38\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x03", &[4]),
            (b"\x39\0\0\0\0\0\0\0\x05", &[9]),
        ] {
            let value = words.iter().flat_map(|word| word.to_be_bytes()).collect();
            assert_eq!(kv.get(Family::State, key).unwrap(), Some(value));
        }
        assert_eq!((all.lost.len(), Histories::load(&kv).unwrap()), (1, all));
    }
}
