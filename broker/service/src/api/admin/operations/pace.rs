//! Divides a long operation into steps, at the rate that its caller has asked for.

use std::time::{Duration, Instant};

/// A call starts no further step after this long, so that its counts arrive in time.
const WORK_TIME: Duration = Duration::from_secs(2);
/// The most messages in one step.
pub(super) const STEP_MESSAGES: usize = 512;
/// With a rate, a second's messages are spread over this many steps.
const STEPS_PER_SECOND: u32 = 10;

pub(super) struct Pace {
    began: Instant,
    /// Messages a second; 0 for no limit.
    rate: u32,
    sent: u64,
}

impl Pace {
    pub(super) fn new(rate: u32) -> Self {
        Self { began: Instant::now(), rate, sent: 0 }
    }

    pub(super) fn step(&self) -> usize {
        match self.rate {
            0 => STEP_MESSAGES,
            rate => ((rate / STEPS_PER_SECOND) as usize).clamp(1, STEP_MESSAGES),
        }
    }

    pub(super) fn has_time(&self) -> bool {
        self.began.elapsed() < WORK_TIME
    }

    /// Waits out the time that the rate gives these messages.
    pub(super) async fn after(&mut self, messages: u64) {
        self.sent += messages;
        if let Some(micros) = (self.sent * 1_000_000).checked_div(self.rate.into()) {
            tokio::time::sleep_until((self.began + Duration::from_micros(micros)).into()).await;
        }
    }
}
