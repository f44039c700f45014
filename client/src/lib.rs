//! A client for RocketMQ 5's gRPC protocol. It works with RaftMQ and with any RocketMQ 5 proxy.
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
mod compat;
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

pub use compat::*;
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
