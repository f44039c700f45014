//! Pulls, which change no state. Any replica serves those of classic clients; see decision 31.
//!
//! A pull's state belongs to its caller, which advances it until it is [`Step::Done`]. For a gRPC
//! pull, that state is an `OpenPull`. A classic pull wraps it in a [`ClassicPullState`], which also
//! follows the consumer group's filter. `gateway/remoting/src/requests/pull/mod.rs` describes the
//! whole life of a classic pull, of which these are the states in the broker:
//!
//! ```text
//!                     Opening
//!                        │ the topic and the filter are known
//!                        ▼
//!    ┌── no entry ── Scanning ── a result, but unconfirmed ──┐
//!    ▼               ▲ │ ▲  ▲                                ▼
//! Waiting ── woken ──┘ │ │  └───────── confirmed ─────── Confirming
//!              entries │ │ no message matches, and the pull may wait
//!                      ▼ │
//!                    Reading ──▶ Done
//! ```
//!
//! A pull takes a ticket when it opens. It is confirmed once this replica has applied everything
//! that was committed before that ticket. The pull then scans again, so it never reports the end of
//! a queue before an acknowledged message. If that scan finds an invalid offset, or no entry at the
//! end of the wait, the pull is done without a read.
//!
//! There are three shortcuts. A full batch for a classic client usually needs no confirmation while
//! the state is fresh, because committed messages never change. The leader reads while it confirms.
//! With `read.mode = follower`, a follower confirms nothing.
//!
//! A follower fails a pull with `NotLeader` when only the leader can decide: the offset is beyond its
//! end of the queue, a reset is pending, the reader is not admitted after a fork, or the confirmation
//! fails. The gateway then forwards it.

mod broadcast_rewind;
mod classic;
pub(crate) mod output;
pub mod request;
mod rollout;
pub mod scan;
mod served;
mod skipped;
mod source;
pub mod task;
mod trace;

pub(crate) use classic::{ClassicPullState, without_records};
pub(crate) use request::{Pulled, Step, pulling_time};

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::handover::HandoverOps;
use crate::operations::lanes::LaneOps;
use crate::operations::messages::MessageOps;
use crate::operations::offsets::OffsetOps;
use crate::operations::quotas::QuotaOps;
use crate::operations::rollouts::RolloutOps;
use crate::replica::{Replica, View};
use served::Served;

#[derive(Debug)]
pub struct PullOps {
    replica: Arc<Replica>,
    view: View,
    messages: Arc<MessageOps>,
    catalog: Arc<CatalogOps>,
    quotas: Arc<QuotaOps>,
    clients: Arc<ClientOps>,
    offsets: Arc<OffsetOps>,
    handover: Arc<HandoverOps>,
    rollouts: Arc<RolloutOps>,
    lanes: Arc<LaneOps>,
    served: Served,
}

/// The features that both pulls and pops call.
#[derive(Clone)]
pub(super) struct ConsumerFeatures {
    pub(super) messages: Arc<MessageOps>,
    pub(super) catalog: Arc<CatalogOps>,
    pub(super) quotas: Arc<QuotaOps>,
    pub(super) clients: Arc<ClientOps>,
    pub(super) offsets: Arc<OffsetOps>,
    pub(super) handover: Arc<HandoverOps>,
    pub(super) rollouts: Arc<RolloutOps>,
    pub(super) lanes: Arc<LaneOps>,
}

impl PullOps {
    pub(super) fn new(replica: Arc<Replica>, features: ConsumerFeatures) -> Self {
        let ConsumerFeatures {
            messages,
            catalog,
            quotas,
            clients,
            offsets,
            handover,
            rollouts,
            lanes,
        } = features;
        Self {
            served: Served::default(),
            view: replica.view.clone(),
            replica,
            messages,
            catalog,
            quotas,
            clients,
            offsets,
            handover,
            rollouts,
            lanes,
        }
    }
}
