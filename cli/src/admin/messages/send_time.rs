//! checkMsgSendRT.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::Args;
use proto::Topic;
use raftmq_client::{ClientConfig, Message, Producer};
use serde::Serialize;

use super::send_message::failure;
use crate::{
    admin::ui::progress,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Topic to send to; the messages stay in it.
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Number of messages, sent one at a time.
    #[arg(short = 'a', long = "amount", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100_000))]
    amount: u64,
    /// Body size, such as 512 or 4KiB.
    #[arg(short = 's', long = "size", default_value_t = 128)]
    #[arg(value_parser = body_size)]
    size: u64,
}

#[derive(Serialize)]
struct Output<'a> {
    topic: &'a str,
    sent: usize,
    failed: usize,
    /// Each row of the table has a key here, such as `p99_ms`.
    #[serde(flatten)]
    latencies_ms: BTreeMap<String, f64>,
}

fn body_size(text: &str) -> Result<u64, String> {
    const MAX_BODY_BYTES: u64 = 4 << 20;
    match proto::units::parse_size(text)? {
        size @ 1..=MAX_BODY_BYTES => Ok(size),
        _ => Err("a body has 1 byte to 4MiB".to_owned()),
    }
}

impl Check {
    /// The first send, which looks up the route, is reported separately.
    pub(crate) async fn run(self, config: ClientConfig) -> Result<Report> {
        let producer = Producer::builder(config).topic(self.topic.as_str());
        let producer = producer.build().await.map_err(|error| failure(&error))?;
        let body = "x".repeat(usize::try_from(self.size)?);
        let bar = progress::bar("sends", self.amount);
        let mut times = Vec::new();
        let mut refused = Vec::new();
        for _ in 0..self.amount {
            let started = Instant::now();
            match producer.send(Message::new(self.topic.as_str(), body.clone())).await {
                Ok(_) => times.push(started.elapsed()),
                Err(error) => refused.push(failure(&error)),
            }
            bar.inc(1);
        }
        bar.finish_and_clear();
        producer.close().await;

        let Some((first, rest)) = times.split_first() else {
            return Err(refused.swap_remove(0).into());
        };
        let mut sorted = if rest.is_empty() { vec![*first] } else { rest.to_vec() };
        sorted.sort_unstable();
        let latencies = [
            ("first", *first),
            ("average", sorted.iter().sum::<Duration>() / u32::try_from(sorted.len())?),
            ("p50", quantile(&sorted, 50)),
            ("p99", quantile(&sorted, 99)),
            ("max", quantile(&sorted, 100)),
        ];

        let mut rows = Rows::new(["sends", "milliseconds"]);
        let mut latencies_ms = BTreeMap::new();
        for (name, time) in latencies {
            let ms = time.as_secs_f64() * 1000.0;
            rows.push([name.to_owned(), format!("{ms:.3}")]);
            latencies_ms.insert(format!("{name}_ms"), ms);
        }

        let failed = refused.len();
        let output = Output { topic: self.topic.as_str(), sent: times.len(), failed, latencies_ms };
        let report = Report::new(output).rows(rows);
        let Some(why) = refused.first() else { return Ok(report) };
        Ok(report.failing(format!("{failed} sends failed, the first: {why}")))
    }
}

/// A percentile of sorted latencies; 100 gives the maximum.
fn quantile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() * percent).div_ceil(100).max(1) - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_times_that_were_seen() {
        let times: Vec<_> = (1..=200).map(Duration::from_millis).collect();
        let of = |percent| quantile(&times, percent).as_millis();
        assert_eq!((of(50), of(99), of(100)), (100, 198, 200));
        assert_eq!(quantile(&times[..1], 50), Duration::from_millis(1));
    }
}
