//! Scenario: a money transfer between two services that is neither lost nor duplicated.
//!
//! The bank books the withdrawal and sends its message as one transaction: the message is delivered
//! if and only if the booking was made. The savings service books the deposit once per transfer,
//! however often the message is delivered.
//!
//! `cargo run -p raftmq-client --example transfer -- 127.0.0.1:9876`, or with `NAMESRV_ADDR` set.
//! The topic `transfers` must accept transactional messages.
#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use std::{
    collections::HashSet,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use anyhow::ensure;
use raftmq_client::{
    ClientConfig, ConsumeResult, Idempotent, MemoryDedupStore, Message, Producer, PushConsumer,
    Resolution,
};
use tokio::sync::mpsc;

/// The bank's database.
#[derive(Clone, Default)]
struct Bank {
    balance: Arc<AtomicI64>,
    booked: Arc<Mutex<HashSet<String>>>,
}

impl Bank {
    /// One local transaction: debits and records the transfer, unless the balance is too low.
    fn withdraw(&self, transfer: &str, amount: i64) -> bool {
        let mut booked = self.booked.lock().unwrap_or_else(PoisonError::into_inner);
        if self.balance.load(Ordering::SeqCst) < amount {
            return false;
        }
        self.balance.fetch_sub(amount, Ordering::SeqCst);
        booked.insert(transfer.to_owned());
        true
    }

    fn has_booked(&self, transfer: &str) -> bool {
        self.booked.lock().unwrap_or_else(PoisonError::into_inner).contains(transfer)
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let config = ClientConfig::discover(std::env::args().nth(1).as_deref())?;
    let bank = Bank::default();
    bank.balance.store(100, Ordering::SeqCst);

    // The checker is called if the bank crashed between the booking and the commit.
    let books = bank.clone();
    let producer = Producer::builder(config.clone())
        .topic("transfers")
        .checker(move |message| {
            let booked = message.property("transfer").is_some_and(|id| books.has_booked(id));
            async move { if booked { Resolution::Commit } else { Resolution::Rollback } }
        })
        .build()
        .await?;

    let run = std::process::id();
    let savings = Arc::new(AtomicI64::new(0));
    let deposits = Arc::clone(&savings);
    let once = Arc::new(
        Idempotent::new(MemoryDedupStore::new(10_000, Duration::from_secs(60)))
            .by(|message| message.property("transfer").map(str::to_owned)),
    );
    let (tx, mut rx) = mpsc::channel(16);
    let consumer = PushConsumer::builder(config, "savings")
        .subscribe("transfers", "*")
        .listen(move |message| {
            let once = Arc::clone(&once);
            let deposits = Arc::clone(&deposits);
            let tx = tx.clone();
            async move {
                let mine = format!("{run}-");
                if !message.property("transfer").is_some_and(|id| id.starts_with(&mine)) {
                    return ConsumeResult::Success;
                }
                let deposit = |message: raftmq_client::MessageView| async move {
                    let amount = std::str::from_utf8(message.body()).ok();
                    let Some(amount) = amount.and_then(|amount| amount.parse().ok()) else {
                        return ConsumeResult::Failure;
                    };
                    deposits.fetch_add(amount, Ordering::SeqCst);
                    match tx.send(()).await {
                        Ok(()) => ConsumeResult::Success,
                        Err(_) => ConsumeResult::Failure,
                    }
                };
                once.consume(message, deposit).await
            }
        })
        .await?;

    let mut committed = 0;
    for (number, amount) in [60, 30, 50, 10].into_iter().enumerate() {
        let id = format!("{run}-{number}");
        let message = Message::new("transfers", amount.to_string()).property("transfer", &id);
        let book = |_receipt| async {
            if bank.withdraw(&id, amount) { Resolution::Commit } else { Resolution::Rollback }
        };
        let (_, resolution) = producer.send_in_transaction(message, book).await?;
        println!("transfer {number} of {amount}: {resolution:?}");
        committed += usize::from(resolution == Resolution::Commit);
    }
    for _ in 0..committed {
        rx.recv().await;
    }
    consumer.close().await;
    producer.close().await;
    let left = bank.balance.load(Ordering::SeqCst);
    let saved = savings.load(Ordering::SeqCst);
    println!("bank {left}, savings {saved}");
    ensure!(left + saved == 100, "money was lost or made");
    println!("done");
    Ok(())
}
