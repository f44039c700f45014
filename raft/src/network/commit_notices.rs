//! Piggybacks the commit index on the next entries.
//!
//! openraft follows each commit with an append request that has no entries. On a busy group that
//! doubles the messages, although the next entries carry the commit index a moment later.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use tokio::time::{Instant, timeout_at};

/// How much later an idle follower learns of a commit.
const MAX_DELAY: Duration = Duration::from_millis(5);

/// Delays each request that `is_notice`, and drops it when another one follows in that time.
pub(crate) fn coalesced<T>(
    requests: impl Stream<Item = T> + Unpin,
    is_notice: fn(&T) -> bool,
) -> impl Stream<Item = T> {
    stream::unfold(requests.fuse(), move |mut requests| async move {
        let (mut request, mut deadline) = (requests.next().await?, None);
        while is_notice(&request) {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + MAX_DELAY);
            match timeout_at(deadline, requests.next()).await {
                Ok(Some(later)) => request = later,
                Ok(None) | Err(_) => break,
            }
        }
        Some((request, requests))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_notice(request: &&str) -> bool {
        request.starts_with("commit")
    }

    #[tokio::test]
    async fn a_notice_is_dropped_only_for_a_later_request() {
        let requests = stream::iter(["a", "commit a", "b", "c", "commit b", "commit c"]);
        let sent: Vec<_> = coalesced(requests, is_notice).collect().await;
        assert_eq!(sent, ["a", "b", "c", "commit c"]);
    }

    #[tokio::test]
    async fn a_notice_is_sent_on_an_idle_stream() {
        let requests = stream::iter(["commit a"]).chain(stream::pending());
        let sent: Vec<_> = coalesced(requests, is_notice).take(1).collect().await;
        assert_eq!(sent, ["commit a"]);
    }
}
