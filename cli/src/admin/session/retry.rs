//! Repeats a call of a long command, so that an election or a quota does not end the command.

use std::time::{Duration, Instant};

use proto::admin::error::Fate;

use crate::failure::Failure;

const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Repeats `call`, which must be idempotent, until it succeeds, is rejected, or has failed for
/// [`RETRY_TIMEOUT`].
pub(crate) async fn with_retries<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let until = Instant::now() + RETRY_TIMEOUT;
    let mut is_unknown = false;
    loop {
        match call().await {
            Err(failure) if failure.fate() != Fate::Rejected && Instant::now() < until => {
                is_unknown |= matches!(failure, Failure::Unknown(_));
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(Failure::NotDone(why)) if is_unknown => return Err(Failure::Unknown(why)),
            result => return result,
        }
    }
}
