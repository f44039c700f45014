//! Requests the acknowledgements that waiting reads need.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::barrier::ReadBarrier;
use crate::consensus::machine::RaftNode;

pub(crate) async fn run(barrier: Arc<ReadBarrier>, raft: RaftNode) {
    loop {
        barrier.round_requested.notified().await;
        let wanted = barrier.wanted.load(Ordering::SeqCst);
        if barrier.leading_term().is_some_and(|term| !barrier.is_acknowledged(term, wanted))
            && raft.trigger().heartbeat().await.is_err()
        {
            return;
        }
    }
}
