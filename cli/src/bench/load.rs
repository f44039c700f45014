//! The load flags that all commands share, and their validation.

use std::{
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use proto::{Topic, limits, units::parse_size};
use serde::Serialize;

use super::{template, units};

#[derive(Clone, Debug, Args)]
pub(crate) struct LoadArgs {
    /// Any access point: HOST:PORT of a NameServer or a broker.
    #[arg(short = 'e', long, env = "RAFTMQ_ENDPOINT", default_value = "127.0.0.1:8081")]
    pub endpoint: String,
    #[arg(short = 't', long, default_value = "mqbench")]
    pub topic: Topic,
    /// Creates the topic if it does not exist, with this many queues on each broker.
    #[arg(long, value_name = "QUEUES")]
    pub create_topic: Option<NonZeroU32>,
    /// Body size in bytes.
    #[arg(long, value_parser = parse_size::<usize>, default_value = "1KiB")]
    pub size: usize,
    /// Messages per SendMessage call.
    #[arg(long, default_value_t = 1)]
    pub batch: usize,
    /// Send over one produce stream per connection instead of unary SendMessage calls. RaftMQ only.
    #[arg(long)]
    pub streamed: bool,
    /// Concurrent SendMessage calls.
    #[arg(long, default_value_t = 256)]
    pub in_flight: usize,
    /// Connections that the calls share, one per producer.
    #[arg(long, default_value_t = 4)]
    pub connections: usize,
    /// Open loop: messages per second regardless of responses, with latency measured from each
    /// send's scheduled time. Without it, each response triggers the next send.
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<NonZeroU64>,
    /// Warm-up time before the measurement.
    #[arg(long, value_parser = units::duration, default_value = "2s")]
    pub warm_up: Duration,
    #[arg(long, value_parser = units::duration, default_value = "10s")]
    pub duration: Duration,
    /// Request timeout.
    #[arg(long, value_parser = units::duration, default_value = "10s")]
    pub timeout: Duration,
    /// Give each message a tag.
    #[arg(long)]
    pub tag: Option<String>,
    /// Give each message a unique key, which the broker indexes.
    #[arg(long)]
    pub keys: bool,
    /// Number of replicas, if the cluster does not report it.
    #[arg(long)]
    pub replicas: Option<u32>,
    /// The brokers' flush mode, if the cluster does not report it.
    #[arg(long)]
    pub flush: Option<Flush>,
    /// Where to measure fdatasync: a directory on the brokers' disk.
    #[arg(long, default_value = ".")]
    pub disk: std::path::PathBuf,
}

/// A broker's flush mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Flush {
    Sync,
    Async,
}

impl LoadArgs {
    /// The same load with one message at a time.
    #[must_use]
    pub(crate) fn one_at_a_time(self) -> Self {
        Self { in_flight: 1, connections: 1, batch: 1, rate: None, ..self }
    }

    /// Rejects a load that cannot be sent or measured.
    pub(crate) fn check(&self) -> Result<()> {
        if self.batch == 0 || self.in_flight == 0 || self.connections == 0 {
            bail!("--batch, --in-flight and --connections must be at least 1");
        }
        if self.batch > limits::MESSAGES_PER_SEND {
            bail!("--batch {} is over the limit of {}", self.batch, limits::MESSAGES_PER_SEND);
        }
        if self.connections > self.in_flight {
            bail!(
                "--connections {} would idle with --in-flight {}",
                self.connections,
                self.in_flight
            );
        }
        if self.size < template::STAMP_BYTES || self.size > limits::BODY_BYTES {
            bail!(
                "--size {} is not within {} and {} bytes",
                self.size,
                template::STAMP_BYTES,
                limits::BODY_BYTES
            );
        }
        let request = self.batch.saturating_mul(self.size);
        if request >= limits::SEND_BYTES {
            bail!(
                "--batch {} of --size {} makes {request} bytes, over the limit of {} for one send",
                self.batch,
                self.size,
                limits::SEND_BYTES
            );
        }
        if self.duration.is_zero() {
            bail!("--duration must be greater than 0");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flags: &str) -> LoadArgs {
        #[derive(clap::Parser)]
        struct Only {
            #[command(flatten)]
            load: LoadArgs,
        }
        let flags = std::iter::once("mqbench").chain(flags.split_whitespace());
        <Only as clap::Parser>::parse_from(flags).load
    }

    #[test]
    fn the_defaults_are_a_load() {
        load("").check().unwrap();
        load("").one_at_a_time().check().unwrap();
    }

    #[test]
    fn sizes_are_written_as_in_the_brokers_settings() {
        assert_eq!(load("--size 2k").size, 2048);
        assert_eq!(load("--size 1GiB").size, 1 << 30);
        // It is parsed, and then exceeds the limit of a message body.
        let error = load("--size 1GiB").check().unwrap_err().to_string();
        assert!(error.starts_with("--size 1073741824 is not within"), "{error}");
    }

    #[test]
    fn loads_that_cannot_be_are_refused() {
        for bad in [
            "--batch 0",
            "--in-flight 0",
            "--connections 0",
            "--batch 4097 --size 32",
            "--connections 5 --in-flight 4",
            "--size 31",
            "--size 4194305",
            "--size 1MiB --batch 6",
            "--duration 0s",
        ] {
            assert!(load(bad).check().is_err(), "{bad}");
        }
        load("--size 32").check().unwrap();
        load("--size 4MiB").check().unwrap();
        load("--size 32 --batch 4096").check().unwrap();
    }
}
