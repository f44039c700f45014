//! Clock skew: wall clocks jump and drift through libfaketime. Monotonic clocks are unaffected.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Indices, Step, Tools};

/// The largest jump is 2 to this power, in ms.
const MAX_JUMP_EXPONENT: u32 = 18;
/// Leaps, in days: all beyond the default retention time.
const LEAPS: [u64; 4] = [4, 30, 365, 3650];
/// A corrected clock counts as wrong until its node has reported it to its peers.
pub(super) const REPORT_DELAY: Duration = Duration::from_millis(1_200);
/// The range of a clock's drift, in percent.
const DRIFT: std::ops::Range<u64> = 2..40;

/// Skews the clocks. Drift and strobe last for the fault's duration; a jump stays until healed.
pub(super) async fn skew(
    tools: &Arc<Tools>,
    step: &Step,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<Effect> {
    let files = tools.clocks.as_ref().context("this run has no clock faults")?;
    let lasts = Duration::from_millis(step.lasts_ms);
    let by = 1 << random.random_range(4..=MAX_JUMP_EXPONENT);
    files.begin(&tools.cluster, indices);
    let skew_ms = match step.class {
        Class::ClockBump => {
            let sign = if random.random_bool(0.5) { '+' } else { '-' };
            for index in indices {
                files.set(*index, &seconds(sign, by))?;
            }
            by
        }
        Class::ClockLeap => {
            let by = LEAPS[random.random_range(0..LEAPS.len())] * 24 * 3_600_000;
            let set =
                |sign| indices.iter().try_for_each(|index| files.set(*index, &seconds(sign, by)));
            let signs = if random.random_bool(0.5) { ['+', '-'] } else { ['-', '+'] };
            set(signs[0])?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            set(signs[1])?;
            // A minority's clock must have no effect, so the checkers grant no slack.
            0
        }
        Class::ClockStrobe => {
            let since = Instant::now();
            let by = by.min(5_000);
            let mut is_skewed = false;
            while since.elapsed() < lasts {
                is_skewed = !is_skewed;
                for index in indices {
                    files.set(*index, &seconds('+', if is_skewed { by } else { 0 }))?;
                }
                tokio::time::sleep(Duration::from_millis(random.random_range(2..200))).await;
            }
            by
        }
        _ => {
            let percent = random.random_range(DRIFT);
            let mut longest = Duration::ZERO;
            for index in indices {
                files.set(*index, &format!("+0 x1.{percent:02}"))?;
                longest = longest.max(tools.cluster.nodes[*index].age());
            }
            // libfaketime applies the rate from the start of the process, so drift begins with a
            // jump.
            (step.lasts_ms + u64::try_from(longest.as_millis())?) * percent / 100
        }
    };
    Ok(Effect { skew_ms: Some(skew_ms), ..Effect::default() })
}

fn seconds(sign: char, ms: u64) -> String {
    format!("{sign}{}.{:03}", ms / 1000, ms % 1000)
}

pub(super) fn set_ahead(tools: &Tools, index: usize, by: Duration) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run has no clock faults")?;
    files.set(index, &seconds('+', u64::try_from(by.as_millis())?))
}

pub(super) fn reset(tools: &Tools, indices: &Indices) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run has no clock faults")?;
    files.count(&tools.cluster, indices);
    indices.iter().try_for_each(|index| files.set(*index, "+0"))
}
