//! The official client's load, run with our SDK.

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::{Parser, ValueEnum};
use raftmq_client::{ClientConfig, Message, Producer};

use crate::Measured;
use crate::load::{Load, Outcome, measure};

/// The options of the official client's program, and which of the SDK's calls to use.
#[derive(Debug, Clone, Parser)]
pub(crate) struct Options {
    /// `load`, as there.
    mode: String,
    #[arg(long)]
    endpoints: String,
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1)]
    in_flight: u64,
    #[arg(long, default_value_t = 1)]
    batch: usize,
    #[arg(long, default_value_t = 1024)]
    size: usize,
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    #[arg(long, default_value_t = 1)]
    warm_up_s: u64,
    #[arg(long)]
    by: By,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum By {
    /// One message, awaited.
    Send,
    /// One message, handed over; the SDK batches.
    Submit,
    /// Messages that the application puts together.
    Batch,
}

/// Runs the load, and prints its measurements.
pub(crate) async fn run(options: Options) -> Result<()> {
    anyhow::ensure!(options.mode == "load", "unknown mode {:?}: load", options.mode);
    let config = ClientConfig::new(&options.endpoints)?;
    let producer = Producer::builder(config).topic(&*options.topic).build().await?;
    let load = Load {
        in_flight: options.in_flight,
        warm_up: Duration::from_secs(options.warm_up_s),
        measured: Duration::from_secs(options.seconds),
    };
    let Options { topic, batch, size, by, .. } = options;
    let call = move || {
        let producer = producer.clone();
        let topic = topic.clone();
        async move {
            let message = || Message::new(&*topic, vec![b'x'; size]);
            let stored = match by {
                By::Send => producer.send(message()).await.map(|_| 1),
                By::Submit => match producer.submit(message()).await {
                    Ok(sending) => sending.await.map(|_| 1),
                    Err(error) => Err(error),
                },
                By::Batch => {
                    let messages = (0..batch).map(|_| message()).collect();
                    producer.send_batch(messages).await.map(|receipts| receipts.len() as u64)
                }
            };
            stored.map_err(|error| error.to_string())
        }
    };
    let Outcome { messages, took, processor } =
        measure(load, call).await.map_err(|e| anyhow!(e))?;
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let measured = Measured { messages, took_ms: ms(took), processor_ms: ms(processor) };
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}
