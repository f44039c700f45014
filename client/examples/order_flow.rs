//! Scenario: ordered processing of the steps of each order.
//!
//! Orders are created, paid and shipped. The steps of one order share a message group, so they are
//! processed in sequence, while different orders do not wait for each other.
//!
//! `cargo run -p raftmq-client --example order_flow -- 127.0.0.1:9876`, or with `NAMESRV_ADDR` set.
//! The topic `order-steps` must accept FIFO messages, and the group `warehouse` must be ordered
//! (`mqadmin updateSubGroup -g warehouse -o true`).
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use anyhow::ensure;
use raftmq_client::{ClientConfig, ConsumeResult, Message, Producer, PushConsumer};
use tokio::sync::mpsc;

const STEPS: [&str; 3] = ["created", "paid", "shipped"];
const ORDERS: usize = 5;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let config = ClientConfig::discover(std::env::args().nth(1).as_deref())?;
    let (tx, mut rx) = mpsc::channel(64);
    let next_steps: Arc<Mutex<HashMap<String, usize>>> = Arc::default();
    let warehouse = PushConsumer::builder(config.clone(), "warehouse")
        .subscribe("order-steps", "*")
        .listen(move |message| {
            let order = message.message_group().unwrap_or_default().to_owned();
            let step = STEPS.iter().position(|step| message.body()[..] == *step.as_bytes());
            let mut next_steps = next_steps.lock().unwrap_or_else(PoisonError::into_inner);
            let next = next_steps.entry(order.clone()).or_default();
            let in_order = step == Some(*next);
            // A completed step is redelivered if its acknowledgement was lost.
            if in_order {
                *next += 1;
                println!("{order} {}", STEPS[*next - 1]);
            }
            let known = step.is_some_and(|step| step < *next);
            drop(next_steps);
            let tx = tx.clone();
            async move {
                if in_order && tx.send(()).await.is_err() || !known {
                    return ConsumeResult::Failure;
                }
                ConsumeResult::Success
            }
        })
        .await?;

    // Order names are unique to this run, so that each starts at its first step.
    let run = std::process::id();
    let shop = Producer::builder(config).topic("order-steps").build().await?;
    let mut futures = Vec::new();
    for step in STEPS {
        for order in 0..ORDERS {
            let message =
                Message::new("order-steps", step).message_group(format!("order-{run}-{order}"));
            futures.push(shop.submit(message).await?);
        }
    }
    for future in futures {
        future.await?;
    }
    for _ in 0..STEPS.len() * ORDERS {
        rx.recv().await;
    }
    ensure!(warehouse.close().await, "something was left undone");
    shop.close().await;
    println!("done");
    Ok(())
}
