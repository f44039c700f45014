//! The application's message listener.

use std::{future::Future, panic::AssertUnwindSafe, pin::Pin, sync::Arc};

use futures::FutureExt;

use crate::MessageView;

/// A listener's result for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumeResult {
    /// The message was processed, and is acknowledged.
    Success,
    /// The message is redelivered after a backoff, and moves to the dead-letter queue after too
    /// many attempts. An ordered message blocks the later ones of its message group meanwhile.
    Failure,
}

type Consumed = Pin<Box<dyn Future<Output = ConsumeResult> + Send>>;

#[derive(Clone)]
pub(super) struct Listener(Arc<dyn Fn(MessageView) -> Consumed + Send + Sync>);

impl Listener {
    pub(super) fn new<F>(listener: impl Fn(MessageView) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ConsumeResult> + Send + 'static,
    {
        Self(Arc::new(move |message| Box::pin(listener(message))))
    }

    /// A panic in the listener counts as a failure.
    pub(super) async fn consume(&self, message: MessageView) -> ConsumeResult {
        let consumed = AssertUnwindSafe(async { (self.0)(message).await }).catch_unwind().await;
        consumed.unwrap_or_else(|_| {
            tracing::error!("a listener panicked");
            ConsumeResult::Failure
        })
    }
}
