//! Fault injection for tests: pauses the leader at a named point, so that it can be killed there.
//!
//! `fault.hold = "after EndTransaction 800ms"` pauses the first command of that kind that this
//! process proposes, either just before the proposal, or after it is applied and before the
//! response. With `panic` in place of the time, it panics there instead. Builds without
//! `fault-injection` reject the key.

use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::warn;

use crate::machine::tag_named;

/// A longer duration is assumed to be a typo.
const MAX_HOLD: Duration = Duration::from_secs(60);

/// Whether to pause before the proposal or after the apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Before,
    After,
}

/// The point and duration of a pause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    side: Side,
    command: String,
    tag: u8,
    /// `None` for a panic.
    time: Option<Duration>,
}

impl FromStr for Hold {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let &[side, command, time] = &words[..] else {
            return Err("expected \"before COMMAND TIME\" or \"after COMMAND TIME\"".into());
        };
        let side = match side {
            "before" => Side::Before,
            "after" => Side::After,
            other => return Err(format!("{other:?} is neither before nor after")),
        };
        let tag = tag_named(command).ok_or_else(|| format!("no command {command:?} to hold"))?;
        let time = (time != "panic").then(|| humantime_serde::re::humantime::parse_duration(time));
        let time = time.transpose().map_err(|error| error.to_string())?;
        if time > Some(MAX_HOLD) {
            return Err(format!("at most {MAX_HOLD:?}"));
        }
        Ok(Hold { side, command: command.to_owned(), tag, time })
    }
}

/// The armed pause, if any.
#[derive(Debug, Clone, Default)]
pub struct Fault(Option<Arc<(Hold, AtomicBool)>>);

impl Fault {
    /// Arms a pause that triggers once.
    pub fn holding(hold: Option<Hold>) -> Self {
        Fault(hold.map(|hold| Arc::new((hold, AtomicBool::new(false)))))
    }

    /// Called before a command with this tag is proposed. Returns at once unless armed for it.
    pub(crate) async fn before(&self, tag: u8) {
        self.reach(Side::Before, tag).await;
    }

    /// Called after a command with this tag was applied.
    pub(crate) async fn after(&self, tag: u8) {
        self.reach(Side::After, tag).await;
    }

    async fn reach(&self, side: Side, tag: u8) {
        let Some((hold, held)) = self.0.as_deref().filter(|_| commitlog::FAULT_INJECTION) else {
            return;
        };
        if (hold.side, hold.tag) == (side, tag) && !held.swap(true, Ordering::Relaxed) {
            let Some(time) = hold.time else { panic!("injected by fault.hold") };
            warn!(?side, command = hold.command, ?time, "held by fault.hold");
            tokio::time::sleep(time).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_names_a_side_a_command_and_a_time() {
        let hold: Hold = "after EndTransaction 800ms".parse().expect("good");
        assert_eq!((hold.side, hold.time), (Side::After, Some(Duration::from_millis(800))));
        for bad in ["", "after Fire", "during Fire 1s", "after Everything 1s", "after Fire 2h"] {
            assert!(bad.parse::<Hold>().is_err(), "{bad:?}");
        }
    }

    #[tokio::test]
    async fn it_holds_once_and_nothing_else() {
        const TIME: Duration = Duration::from_millis(300);
        let fire = tag_named("Fire").expect("a command");
        let fault = Fault::holding(Some("before Fire 300ms".parse().expect("good")));
        let held = async |side, tag| {
            let start = std::time::Instant::now();
            fault.reach(side, tag).await;
            start.elapsed() >= TIME
        };
        assert!(!held(Side::After, fire).await);
        assert!(!held(Side::Before, fire + 1).await);
        assert!(held(Side::Before, fire).await);
        assert!(!held(Side::Before, fire).await);
    }
}
