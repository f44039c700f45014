//! Paces the commit index that is sent to a follower.
//!
//! openraft follows each commit with an append request that has no entries, and a follower applies
//! whenever its commit index moves. Here the index moves once an interval, with the next entries if
//! there are any, so a busy follower gets one message an entry and applies many entries at once.
//! A follower of a quiet broker group learns of each commit without delay.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, sleep};

use crate::consensus::types::{RaftLogId, TypeConfig};

/// The interval, and the longest that a follower learns of a commit late.
const COMMIT_INTERVAL: Duration = Duration::from_millis(10);

type Append = AppendEntriesRequest<TypeConfig>;

#[derive(Default)]
struct Pacer {
    /// The commit index last sent, and when it may move again.
    sent: Option<(Option<RaftLogId>, Instant)>,
    /// A request without entries, to be sent unless entries carry its commit index first.
    notice: Option<Append>,
}

impl Pacer {
    /// The request to send now for `request`. The first request is sent as it is.
    fn admit(&mut self, mut request: Append, now: Instant) -> Option<Append> {
        self.notice = None;
        match (self.sent, request.entries.last()) {
            (Some((commit, until)), None) if commit != request.leader_commit && until <= now => {
                self.sent = Some((request.leader_commit, now + COMMIT_INTERVAL));
            }
            (Some(_), None) => {
                self.notice = Some(request);
                return None;
            }
            (Some((commit, _)), _) if commit == request.leader_commit => {}
            (Some((commit, until)), Some(last)) if now < until => {
                self.notice =
                    Some(Append { prev_log_id: Some(last.log_id), entries: Vec::new(), ..request });
                request.leader_commit = commit;
            }
            _ => self.sent = Some((request.leader_commit, now + COMMIT_INTERVAL)),
        }
        Some(request)
    }

    fn flush(&mut self, now: Instant) -> Option<Append> {
        let notice = self.notice.take()?;
        self.sent = Some((notice.leader_commit, now + COMMIT_INTERVAL));
        Some(notice)
    }
}

pub(crate) fn paced(requests: impl Stream<Item = Append> + Unpin) -> impl Stream<Item = Append> {
    // One timer for the stream: postponing it is free, while a new one costs a system call.
    let state = (requests.fuse(), Pacer::default(), Box::pin(sleep(COMMIT_INTERVAL)));
    stream::unfold(state, |(mut requests, mut pacer, mut timer)| async move {
        let request = loop {
            let was_waiting = pacer.notice.is_some();
            let next = tokio::select! {
                biased;
                next = requests.next() => next,
                () = &mut timer, if was_waiting => None,
            };
            let now = Instant::now();
            let Some(request) = next else { break pacer.flush(now)? };
            let admitted = pacer.admit(request, now);
            if !was_waiting && pacer.notice.is_some() {
                timer.as_mut().reset(now + COMMIT_INTERVAL);
            }
            if let Some(request) = admitted {
                break request;
            }
        };
        Some((request, (requests, pacer, timer)))
    })
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::LogId;
    use crate::consensus::types::{EntryPayload, LogEntry, RaftVote, to_raft};

    /// The previous index, the number of entries and the commit index.
    type Shape = (u64, usize, u64);

    fn request((previous, entries, commit): Shape) -> Append {
        let id = |index| to_raft(LogId::new(1, index));
        let entry = |index| LogEntry::new(id(index), EntryPayload::Blank);
        Append {
            vote: RaftVote::new_committed(1, 1),
            prev_log_id: Some(id(previous)),
            entries: (previous + 1..).take(entries).map(entry).collect(),
            leader_commit: Some(id(commit)),
        }
    }

    fn shape(request: &Append) -> Shape {
        (
            request.prev_log_id.unwrap().index(),
            request.entries.len(),
            request.leader_commit.unwrap().index(),
        )
    }

    #[test]
    fn entries_never_wait_and_move_the_commit_index_once_an_interval() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        let later = start + COMMIT_INTERVAL;
        let mut sent = |asked, now| pacer.admit(request(asked), now).as_ref().map(shape);
        assert_eq!(sent((0, 1, 0), start), Some((0, 1, 0)));
        assert_eq!(sent((1, 0, 1), start), None);
        assert_eq!(sent((1, 1, 1), start), Some((1, 1, 0)));
        assert_eq!(sent((2, 1, 2), later), Some((2, 1, 2)));
        assert_eq!(sent((3, 2, 3), later), Some((3, 2, 2)));
        assert_eq!(pacer.flush(later).as_ref().map(shape), Some((5, 0, 3)));
        assert!(pacer.flush(later).is_none());
    }

    #[test]
    fn a_commit_after_a_quiet_interval_is_sent_at_once() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        let later = start + COMMIT_INTERVAL;
        let mut sent = |asked, now| pacer.admit(request(asked), now).as_ref().map(shape);
        assert_eq!(sent((0, 1, 0), start), Some((0, 1, 0)));
        assert_eq!(sent((1, 0, 1), later), Some((1, 0, 1)));
        assert_eq!(sent((1, 1, 1), later), Some((1, 1, 1)));
        assert_eq!(sent((2, 0, 2), later), None);
    }

    #[tokio::test]
    async fn the_last_notice_is_sent_when_the_stream_idles_or_ends() {
        for rest in [stream::pending().boxed(), stream::empty().boxed()] {
            let requests = stream::iter([(0, 2, 0), (2, 0, 1), (2, 0, 2)].map(request)).chain(rest);
            let sent: Vec<_> = paced(requests).take(2).map(|sent| shape(&sent)).collect().await;
            assert_eq!(sent, [(0, 2, 0), (2, 0, 2)]);
        }
    }
}
