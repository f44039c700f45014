//! A client for RocketMQ 5's gRPC protocol. It works with RaftMQ and with any RocketMQ 5 proxy.
//!
//! # Example
//!
//! With `mqadmin localCluster` running, this program sends a message and receives it:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use raftmq_client::{ClientConfig, Error, Message, Producer, SimpleConsumer};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let config = ClientConfig::new("127.0.0.1:9876")?;
//!
//!     let producer = Producer::builder(config.clone()).topic("orders").build().await?;
//!     let receipt = producer.send(Message::new("orders", "two apples")).await?;
//!     println!("sent {}", receipt.message_id());
//!     producer.close().await;
//!
//!     let consumer =
//!         SimpleConsumer::builder(config, "billing").subscribe("orders", "*").build().await?;
//!     // Up to 16 messages. Each is redelivered unless it is acknowledged within 30 s.
//!     for message in consumer.receive(16, Duration::from_secs(30)).await? {
//!         println!("received {}", String::from_utf8_lossy(message.body()));
//!         consumer.ack(&message).await?;
//!     }
//!     consumer.close().await;
//!     Ok(())
//! }
//! ```
//!
//! # Main types
//!
//! - [`Producer`] sends messages one by one, in batches or asynchronously with back-pressure,
//!   including ordered, delayed and transactional messages.
//! - [`PushConsumer`] calls a listener with each message.
//! - [`SimpleConsumer`] receives and acknowledges messages on request.
//! - [`PullConsumer`] reads queues from chosen offsets. In broadcast mode every client reads every
//!   message.
//! - [`LiteSubscriptions`] manages the lite topics of a push or simple consumer.
//! - [`Idempotent`] deduplicates deliveries.
//!
//! [`Error::outcome`] tells whether a failed call was applied.
//!
//! Two RaftMQ extensions are used if the server has them: produce streams, and the topology, which
//! lets clients connect to leaders directly.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![warn(missing_docs)]

mod address;
mod background;
mod client;
mod compression;
mod config;
mod consumer;
mod discovery;
mod error;
mod filter;
mod health;
mod ids;
mod message;
mod message_view;
mod pool;
mod producer;
mod propagation;
mod retry;
mod route;
mod session;
mod settings;
mod startup;
mod tls;
mod topology;

pub use config::ClientConfig;
pub use consumer::{
    ConsumeResult, DedupStatus, DedupStore, FileOffsets, Idempotent, InitialOffset, LiteOffset,
    LiteSubscriptions, MemoryDedupStore, MemoryOffsets, OffsetStore, PullConsumer,
    PullConsumerBuilder, PushConsumer, PushConsumerBuilder, SimpleConsumer, SimpleConsumerBuilder,
    StartFrom,
};
pub use discovery::Discovery;
pub use error::{Code, ConfigError, Error, Outcome};
pub use filter::FilterExpression;
pub use message::Message;
pub use message_view::MessageView;
pub use producer::{
    Producer, ProducerBuilder, QueueSelector, Resolution, SendFuture, SendReceipt, Transaction,
};
pub use propagation::Propagation;
pub use proto::Credentials;
pub use route::MessageQueue;
pub use tls::{ClientCertificate, Tls, Transport};
