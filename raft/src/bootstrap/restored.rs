//! The first start of a restored group.
//!
//! A restored replica withholds its vote, because its group may have moved on without it. If every
//! voter's log still ends with the entry that the restore appended, that has not happened.

use std::time::Duration;

use commitlog::Kind;
use commitlog::position::LogIndex;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::network::auth::Credentials;
use crate::network::convert::to_group_id;
use crate::network::hello::hello;
use crate::network::links::Links;
use crate::replica::local::LocalNode;

const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The index of the log's last entry, if a restore appended it. No other membership entry opens a
/// term: an elected leader begins with a blank one.
pub(crate) fn restore_entry(log: &commitlog::Reader) -> Option<LogIndex> {
    let last = log.state().last?;
    let frames = log.frames(LogIndex(last.index.0.checked_sub(1)?)..last.index.next(), usize::MAX);
    let [before, entry] = &frames.ok()?[..] else { return None };
    (entry.record.kind == Kind::Membership && before.record.log_id.term < last.term)
        .then_some(last.index)
}

/// Returns once all members are newly restored; never, if one of them has moved on.
pub(crate) async fn all_restored(local: &LocalNode, links: &Links, credentials: &Credentials) {
    while local.is_newly_restored() {
        let members = local.members().borrow().clone();
        let restored = members.iter().map(async |(node, addr)| {
            if *node == local.node {
                return true;
            }
            let link = links.to(*node, addr);
            let reply = timeout(HELLO_TIMEOUT, hello(&link, local, credentials)).await;
            matches!(reply, Ok(Ok(it))
                if it.newly_restored && to_group_id(&it.from.group_id).as_ref() == local.group.get())
        });
        if !members.is_empty() && !join_all(restored).await.contains(&false) {
            return tracing::info!("all members were restored from the same backup; voting");
        }
        sleep(POLL_INTERVAL).await;
    }
    std::future::pending::<()>().await;
}
