//! Trace propagation: a message carries a W3C `traceparent` from producer to consumer.

use std::{fmt, sync::Arc};

use tracing::Span;

use crate::MessageView;

type Current = dyn Fn() -> Option<String> + Send + Sync;
type Continue = dyn Fn(&Span, &str) + Send + Sync;

/// Hooks that inject the current trace context into sent messages and extract it from received
/// ones.
///
/// The client only creates `tracing` spans and carries the `traceparent`. With OpenTelemetry,
/// `current` injects the current context with a `TraceContextPropagator`, and `resume` extracts it
/// and calls `span.set_parent`.
///
/// ```
/// use raftmq_client::Propagation;
///
/// let propagation = Propagation::new(
///     || Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".to_owned()),
///     |span, traceparent| {
///         span.record("parent", traceparent);
///     },
/// );
/// # let _ = propagation;
/// ```
#[derive(Clone)]
pub struct Propagation {
    current: Arc<Current>,
    resume: Arc<Continue>,
}

impl Propagation {
    /// `current` returns the `traceparent` for a sent message. `resume` is called with the span in
    /// which a received message is processed, and that message's `traceparent`.
    pub fn new(
        current: impl Fn() -> Option<String> + Send + Sync + 'static,
        resume: impl Fn(&Span, &str) + Send + Sync + 'static,
    ) -> Self {
        Self { current: Arc::new(current), resume: Arc::new(resume) }
    }

    pub(crate) fn current(&self) -> Option<String> {
        (self.current)()
    }

    pub(crate) fn resume(&self, span: &Span, message: &MessageView) {
        if let Some(traceparent) = message.trace_context() {
            (self.resume)(span, traceparent);
        }
    }
}

impl fmt::Debug for Propagation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Propagation")
    }
}
