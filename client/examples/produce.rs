//! The ways to send: awaited, in a batch, submitted, with a callback, one way.
//!
//! `cargo run -p raftmq-client --example produce -- 127.0.0.1:9876`, or with `NAMESRV_ADDR` set. The
//! topic `orders` must take normal messages.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use raftmq_client::{ClientConfig, Message, Outcome, Producer, QueueSelector};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let config = ClientConfig::discover(std::env::args().nth(1).as_deref())?;
    let producer = Producer::builder(config).topic("orders").retries(2).build().await?;

    let apples = Message::new("orders", "two apples").tag("fruit").key("order-1");
    match producer.send(apples).await {
        Ok(receipt) => println!("stored at {}", receipt.offset()),
        Err(error) => match error.outcome() {
            Outcome::Rejected => println!("will never be stored: {error}"),
            Outcome::NotDone => println!("not stored, try again later: {error}"),
            Outcome::Unknown => println!("may be stored: {error}"),
        },
    }

    // All messages of one customer go to the same queue.
    let selector = QueueSelector::hash("customer-7");
    producer.send_to(Message::new("orders", "one pear"), &selector).await?;

    let batch = (0..10).map(|n| Message::new("orders", format!("plum {n}"))).collect();
    println!("{} stored in one request", producer.send_batch(batch).await?.len());

    // Submitted messages are batched automatically; this is the fastest way to send.
    let mut futures = Vec::new();
    for n in 0..1000 {
        futures.push(producer.submit(Message::new("orders", format!("grape {n}"))).await?);
    }
    for future in futures {
        future.await?;
    }
    println!("1000 submitted and stored");

    let callback = |result: Result<_, _>| println!("callback: stored = {}", result.is_ok());
    producer.submit_with(Message::new("orders", "a melon"), callback).await?;
    producer.send_one_way(Message::new("orders", "may be lost")).await?;
    producer.close().await;
    println!("done");
    Ok(())
}
