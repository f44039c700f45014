//! Repeats a call of a long command, so that an election or a quota does not end the command.

use std::time::{Duration, Instant};

use crate::failure::Failure;

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

/// Repeats `call`, which must be idempotent, until it succeeds, is rejected, or has failed for
/// [`PATIENCE`].
pub(crate) async fn patiently<T, F>(call: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let until = Instant::now() + PATIENCE;
    let mut is_unknown = false;
    loop {
        match call().await {
            Err(failure @ (Failure::NotDone(_) | Failure::Unknown(_)))
                if Instant::now() < until =>
            {
                is_unknown |= matches!(failure, Failure::Unknown(_));
                tokio::time::sleep(PAUSE).await;
            }
            Err(Failure::NotDone(why)) if is_unknown => return Err(Failure::Unknown(why)),
            result => return result,
        }
    }
}
