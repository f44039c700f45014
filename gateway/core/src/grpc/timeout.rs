//! Ends a call that has no response when its `grpc-timeout` has passed.

use std::time::Duration;

use http::HeaderMap;
use tonic::{Status, TimeoutExpired};

use crate::caller::{DEADLINE_MAX, parse_timeout};

pub(super) fn of(headers: &HeaderMap) -> Duration {
    let asked = headers.get("grpc-timeout").and_then(|text| parse_timeout(text.to_str().ok()?));
    asked.unwrap_or(DEADLINE_MAX).min(DEADLINE_MAX)
}

/// Fails with the status that tonic's clients give their own timeouts.
pub(super) async fn within<T>(time: Duration, work: impl Future<Output = T>) -> Result<T, Status> {
    let result = tokio::time::timeout(time, work).await;
    result.map_err(|_| Status::cancelled(TimeoutExpired(()).to_string()))
}
