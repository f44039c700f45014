//! Checks a peer's notice that this node was removed.
//!
//! Each side of a failover may have removed the other's members. Such a notice must stop neither a
//! promoted replica, nor one whose lost messages have yet to be exported.

use std::time::Duration;

use proto::standby::epoch_of;
use proto::standby_rpc::{DescribeRequest, Report, Standing};
use tokio::time::timeout;

use super::auth::Method;
use super::links::Link;
use crate::replica::local::LocalNode;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the peer is in this node's epoch. False if it does not respond; it repeats its notice.
pub(super) async fn shares_history(link: &Link, local: &LocalNode) -> bool {
    let report = Report { group_id: local.introduction().group_id, ..Default::default() };
    let message = DescribeRequest { report: Some(report), ..Default::default() };

    let mut client = link.regions();
    let request = client.describe(link.request(Method::Describe, message));
    let Ok(Ok(response)) = timeout(REQUEST_TIMEOUT, request).await else { return false };

    let peer = response.into_inner().report.and_then(|report| report.replica).unwrap_or_default();
    let own_epoch = local.regions.epoch().max(local.regions.followed());
    peer.last.is_some_and(|last| epoch_of(last.term) == own_epoch)
        && peer.standing() != Standing::Superseded
        && !local.regions.is_superseded()
}
