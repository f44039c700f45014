//! The stages of an operator run, which start and stop its clients.

use tokio::sync::watch;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Running,
    /// Some queues have been removed for the first time.
    Shrunk,
    /// Offline consumer groups come back.
    Returned,
    /// Producers stop.
    Ending,
    /// Every send has completed, and consumers read the remaining messages.
    Draining,
}

/// The current stage, which only advances.
#[derive(Debug, Default)]
pub(super) struct Stages(watch::Sender<Stage>);

impl Stages {
    pub(super) fn advance(&self, to: Stage) {
        self.0.send_modify(|stage| *stage = to.max(*stage));
    }

    pub(super) fn has_reached(&self, stage: Stage) -> bool {
        *self.0.borrow() >= stage
    }

    /// Every step of a run is bounded, and the last stage follows them.
    pub(super) async fn reached(&self, stage: Stage) {
        self.0.subscribe().wait_for(|now| *now >= stage).await.expect("self holds the sender");
    }
}
