//! The commands of consumer groups, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::ConsumerGroup;

use crate::machine::base::codec::{count_u8, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Creates a consumer group, or replaces its settings. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutGroup {
    pub group: ConsumerGroup,
    pub config: GroupConfig,
}

impl Encoding for PutGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        encode_group_config(out, &self.config);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, config: input.group_config()? })
    }
}

/// Settings of a consumer group. A group created implicitly by its first `Pop` has the defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// Deliver the messages of each message group in order, see `PopFifo`.
    pub fifo: bool,
    /// Delivery attempts after which a message is dead-lettered; 0 counts as 1.
    pub max_attempts: u32,
    pub backoff: Backoff,
}

impl GroupConfig {
    /// Whether a message with this many attempts is dead-lettered instead of redelivered.
    #[must_use]
    pub fn is_exhausted(&self, attempt: u32) -> bool {
        attempt >= self.max_attempts.max(1)
    }
}

impl Default for GroupConfig {
    /// RocketMQ's defaults: concurrent consumption, 16 retries, backoff from 1 s to 2 h.
    fn default() -> Self {
        Self { fifo: false, max_attempts: 17, backoff: Backoff::default() }
    }
}

/// The delay between a failed delivery attempt and the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backoff {
    /// Milliseconds before the second attempt, the third, and so on; the last one repeats.
    Customized { steps_ms: Vec<u64> },
    /// An initial delay that is multiplied after each attempt, up to a maximum.
    Exponential { initial_ms: u64, max_ms: u64, multiplier: u32 },
}

impl Default for Backoff {
    /// RocketMQ's steps, of 1 s to 2 h.
    fn default() -> Self {
        const MINUTE: u64 = 60;
        const HOUR: u64 = 60 * MINUTE;
        let minutes = (1..=10).map(|n| n * MINUTE);
        let seconds = [1, 5, 10, 30].into_iter().chain(minutes).chain([
            20 * MINUTE,
            30 * MINUTE,
            HOUR,
            2 * HOUR,
        ]);
        Self::Customized { steps_ms: seconds.map(|s| s * 1000).collect() }
    }
}

/// Kinds of retry policy. Persisted.
mod backoff {
    pub(crate) const CUSTOMIZED: u8 = 0;
    pub(crate) const EXPONENTIAL: u8 = 1;
}

/// Encodes a consumer group's settings. Commands and the key-value store share this encoding.
pub(crate) fn encode_group_config(out: &mut BytesMut, c: &GroupConfig) {
    out.put_u8(c.fifo.into());
    out.put_u32(c.max_attempts);
    match &c.backoff {
        Backoff::Customized { steps_ms } => {
            out.put_u8(backoff::CUSTOMIZED);
            out.put_u8(count_u8(steps_ms.len()));
            steps_ms.iter().for_each(|step| out.put_u64(*step));
        }
        Backoff::Exponential { initial_ms, max_ms, multiplier } => {
            out.put_u8(backoff::EXPONENTIAL);
            out.put_u64(*initial_ms);
            out.put_u64(*max_ms);
            out.put_u32(*multiplier);
        }
    }
}

/// Decodes the output of [`encode_group_config`].
pub(crate) fn decode_group_config(bytes: Bytes) -> Result<GroupConfig, DecodeError> {
    let mut input = Input(bytes);
    let config = input.group_config()?;
    input.end(config)
}

impl Input {
    pub(super) fn group_config(&mut self) -> Result<GroupConfig, DecodeError> {
        let fifo = self.flag("fifo")?;
        let max_attempts = self.u32()?;
        Ok(GroupConfig { fifo, max_attempts, backoff: self.backoff()? })
    }

    fn backoff(&mut self) -> Result<Backoff, DecodeError> {
        match self.u8()? {
            backoff::CUSTOMIZED => {
                let steps = (0..self.u8()?).map(|_| self.u64());
                Ok(Backoff::Customized { steps_ms: steps.collect::<Result<_, _>>()? })
            }
            backoff::EXPONENTIAL => Ok(Backoff::Exponential {
                initial_ms: self.u64()?,
                max_ms: self.u64()?,
                multiplier: self.u32()?,
            }),
            value => Err(DecodeError::UnknownValue { field: "backoff", value }),
        }
    }
}

/// Deletes a consumer group with its progress, deliveries and quota. Returns
/// `Outcome::Done`. A later group of the same name starts from scratch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroup {
    pub group: ConsumerGroup,
}

impl Encoding for DeleteGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")? })
    }
}

/// Enables or disables a consumer group, creating it if needed. A disabled group receives nothing,
/// but can still acknowledge its in-flight messages. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchGroup {
    pub group: ConsumerGroup,
    pub enabled: bool,
}

impl Encoding for SwitchGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        out.put_u8(self.enabled.into());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, enabled: input.flag("enabled")? })
    }
}
