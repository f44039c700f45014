//! Clock skew: wall clocks jump and drift through libfaketime. Monotonic clocks are unaffected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Step, Tools};

/// The largest jump, in ms: 2 to this power.
const LARGEST: u32 = 18;
/// Leaps, in days: all beyond the default retention time.
const LEAPS: [u64; 4] = [4, 30, 365, 3650];
/// A corrected clock counts as wrong until its node has reported it to its peers.
pub(super) const REPORT_DELAY: Duration = Duration::from_millis(1_200);
/// How much too fast a clock may run, in percent.
const DRIFT: std::ops::Range<u64> = 2..40;

/// Moves the clocks. Drift and strobe go on for the fault's own time, a jump stays until it is
/// healed.
pub(super) async fn disturb(
    tools: &Arc<Tools>,
    step: &Step,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<Effect> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    let lasts = Duration::from_millis(step.lasts_ms);
    let by = 1 << random.random_range(4..=LARGEST);
    files.begin(&tools.cluster, places);
    let skew_ms = match step.class {
        Class::ClockBump => {
            let sign = if random.random_bool(0.5) { '+' } else { '-' };
            for place in places {
                files.set(*place, &seconds(sign, by))?;
            }
            by
        }
        Class::ClockLeap => {
            let by = LEAPS[random.random_range(0..LEAPS.len())] * 24 * 3_600_000;
            let set =
                |sign| places.iter().try_for_each(|place| files.set(*place, &seconds(sign, by)));
            let signs = if random.random_bool(0.5) { ['+', '-'] } else { ['-', '+'] };
            set(signs[0])?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            set(signs[1])?;
            // A minority's clock must have no effect, so the checkers grant no slack.
            0
        }
        Class::ClockStrobe => {
            let since = Instant::now();
            let (by, mut away) = (by.min(5_000), false);
            while since.elapsed() < lasts {
                away = !away;
                for place in places {
                    files.set(*place, &seconds('+', if away { by } else { 0 }))?;
                }
                tokio::time::sleep(Duration::from_millis(random.random_range(2..200))).await;
            }
            by
        }
        _ => {
            let percent = random.random_range(DRIFT);
            let mut longest = Duration::ZERO;
            for place in places {
                files.set(*place, &format!("+0 x1.{percent:02}"))?;
                longest = longest.max(tools.cluster.nodes[*place].age());
            }
            // The library counts from the start of the process, and so begins with a jump.
            (step.lasts_ms + u64::try_from(longest.as_millis())?) * percent / 100
        }
    };
    Ok(Effect { skew_ms: Some(skew_ms), ..Effect::default() })
}

fn seconds(sign: char, ms: u64) -> String {
    format!("{sign}{}.{:03}", ms / 1000, ms % 1000)
}

/// Puts one clock so far ahead.
pub(super) fn set_ahead(tools: &Tools, place: usize, by: Duration) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    files.set(place, &seconds('+', u64::try_from(by.as_millis())?))
}

pub(super) fn set_right(tools: &Tools, places: &BTreeSet<usize>) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    files.count(&tools.cluster, places);
    places.iter().try_for_each(|place| files.set(*place, "+0"))
}
