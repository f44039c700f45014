//! The limits and delay levels of classic messages.

use std::time::Duration;

use proto::{limits, remoting::delay::DelayLevels};

use super::Replica;
use crate::settings::{Config, EffectiveConfig};

/// The default of RocketMQ's `timerMaxDelaySec`. That of `max_delay` is its gRPC proxy's.
const TIMER_MAX: Duration = Duration::from_hours(3 * 24);
/// The limit of a command with the smallest segments.
const COMMAND_BYTES_MIN: usize = 8 << 20;
/// The largest body, its properties and [`RELOCATION_BYTES`].
const COMMAND_BYTES_MAX: usize = limits::CLASSIC_BODY_BYTES + (512 << 10);
/// The part of a segment that is left for headers.
const SEGMENT_RESERVE: usize = 1 << 20;
/// The part of a command that relocation may need for the references to a message.
const RELOCATION_BYTES: usize = 256 << 10;

/// The startup settings for classic messages.
#[derive(Debug)]
pub(crate) struct ClassicSettings {
    pub(crate) delay_levels: DelayLevels,
    /// Bytes of the bodies of one send.
    pub(crate) max_message_size: usize,
    /// Bytes of one stored message, so that it can be relocated.
    pub(crate) max_stored: usize,
}

impl ClassicSettings {
    pub(crate) fn new(effective: &EffectiveConfig) -> Self {
        Self {
            delay_levels: effective.config.classic.delay_levels.clone(),
            max_message_size: effective.config.classic.max_message_size,
            max_stored: command_bytes(&effective.config) - RELOCATION_BYTES,
        }
    }
}

/// The limit of a command. It depends on nothing that can change, so that a message which was
/// stored can always be relocated.
pub fn command_bytes(config: &Config) -> usize {
    let room = config.log.segment_size.bytes().saturating_sub(SEGMENT_RESERVE);
    room.clamp(COMMAND_BYTES_MIN, COMMAND_BYTES_MAX)
}

impl Replica {
    /// The longest delay of a classic timer: `max_delay`, if an operator has set it.
    pub(crate) fn classic_max_delay(&self) -> Duration {
        const KEY: &str = "max_delay";
        let max_delay = self.tunables().rules.max_delay;
        let is_set = max_delay != limits::DELAY
            || self.effective_config().origins.contains_key(KEY)
            || self.view.read(|state| state.live_settings().any(|(key, _)| key == KEY));
        if is_set { max_delay } else { TIMER_MAX }
    }
}
