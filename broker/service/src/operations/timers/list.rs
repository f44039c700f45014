//! Lists pending delayed messages.

use std::time::Instant;

use proto::{RecallHandle, Timestamp, Topic};

use super::TimerOps;
use crate::machine::{PendingTimer, TimerId};
use crate::operations::messages::id_of;
use crate::replica::Error;

/// Maximum delayed messages per response.
const MAX_LISTED: usize = 1000;
/// Maximum timers of all topics scanned per response, which takes a few milliseconds.
const MAX_SCANNED: usize = 10_000;
/// A response takes no further message once this many bytes were read for it.
const READ_BYTES: u64 = 16 << 20;

/// A range of a topic's delayed messages.
#[derive(Debug, Clone, Copy)]
pub struct TimerSpan {
    /// Inclusive start, in delivery order.
    pub from: TimerId,
    /// Exclusive upper bound on the due time.
    pub until: Timestamp,
    /// Maximum number of results. The server also applies its own limit.
    pub most: usize,
}

/// A pending delayed message and its recall handle.
#[derive(Debug, Clone)]
pub struct ListedTimer {
    /// Its timer and destination.
    pub timer: PendingTimer,
    /// The recall handle that its sender received.
    pub recall: RecallHandle,
}

/// One page of a topic's delayed messages.
#[derive(Debug, Clone, Default)]
pub struct ListedTimers {
    /// Number of all pending delayed messages of the topic, regardless of the range.
    pub waiting: u64,
    /// In delivery order.
    pub timers: Vec<ListedTimer>,
    /// Start of the next page; `None` at the end of the range. May be set even if this page is
    /// empty.
    pub next: Option<TimerId>,
}

impl TimerOps {
    /// Lists pending delayed messages, with every change that was acknowledged before.
    pub(crate) async fn list_timers(
        &self,
        topic: &Topic,
        span: &TimerSpan,
        deadline: Instant,
    ) -> Result<ListedTimers, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        if self.view.topic(topic).is_none() {
            return Err(Error::TopicNotFound(topic.clone()));
        }
        let most = span.most.clamp(1, MAX_LISTED);
        let (waiting, page) = self.view.list_timers(topic, span.from, most, MAX_SCANNED)?;
        let within = |id: &TimerId| id.due < span.until;
        let mut listed =
            ListedTimers { waiting, timers: Vec::new(), next: page.next.filter(within) };
        let mut bytes = 0;
        for timer in page.timers {
            if !within(&timer.timer) {
                listed.next = None;
                break;
            }
            if bytes >= READ_BYTES {
                listed.next = Some(timer.timer);
                break;
            }
            bytes += u64::from(timer.len);
            listed.timers.extend(self.listed(topic, timer)?);
        }
        Ok(listed)
    }

    /// `None` if the timer is no longer pending.
    fn listed(&self, topic: &Topic, timer: PendingTimer) -> Result<Option<ListedTimer>, Error> {
        let read = |timer: &PendingTimer| self.view.decode_message(timer.position, timer.len);
        let (timer, message) = match read(&timer) {
            Ok(message) => (timer, message),
            Err(_) if self.view.is_lost(timer.position) => return Ok(None),
            Err(error) => {
                // Its segment may have been deleted since, after the message was relocated or
                // delivered.
                let (_, page) = self.view.list_timers(topic, timer.timer, 1, 1)?;
                let same = page.timers.into_iter().find(|now| now.timer == timer.timer);
                match same {
                    None => return Ok(None),
                    Some(now) if now.position == timer.position => return Err(error),
                    Some(now) => (now, read(&now)?),
                }
            }
        };
        let recall = RecallHandle {
            broker: self.replica.name().clone(),
            topic: topic.clone(),
            due: timer.timer.due,
            number: timer.timer.number,
            message_id: id_of(message).parse()?,
        };
        Ok(Some(ListedTimer { timer, recall }))
    }
}
