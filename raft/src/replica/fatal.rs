//! The fatal error that stops this node.

use std::any::Any;
use std::sync::Arc;

use proto::ErrorChain;
use tokio::sync::watch;

use crate::Error;

/// Passes the first fatal error to the task that ends the process.
#[derive(Debug, Clone)]
pub(crate) struct FatalError(watch::Sender<Option<Arc<Error>>>);

impl Default for FatalError {
    fn default() -> FatalError {
        FatalError(watch::Sender::new(None))
    }
}

impl FatalError {
    /// Later errors are consequences of the first, and are only logged.
    pub(crate) fn report(&self, error: Error) {
        tracing::error!(error = %ErrorChain(&error), "node stops");
        self.0.send_if_modified(|first| {
            let is_first = first.is_none();
            if is_first {
                *first = Some(Arc::new(error));
            }
            is_first
        });
    }

    /// Resolves once a fatal error has been reported.
    pub(crate) async fn wait(&self) -> Arc<Error> {
        let mut receiver = self.0.subscribe();
        match receiver.wait_for(Option::is_some).await {
            Ok(error) => error.clone().expect("waited for it"),
            Err(_) => unreachable!("self holds the sender"),
        }
    }
}

/// The message of a panic.
#[derive(Debug, thiserror::Error)]
#[error("panicked: {0}")]
pub(crate) struct Panicked(String);

impl From<&(dyn Any + Send)> for Panicked {
    fn from(panic: &(dyn Any + Send)) -> Panicked {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        Panicked(text.unwrap_or_else(|| "without a message".to_owned()))
    }
}
