//! The guards, and the counters of their actions.

use prometheus_client::metrics::{counter::Counter, family::Family};
use prometheus_client::registry::Registry;

/// A mechanism that acts on consumers without being asked. Each has a setting `guards.NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Guard {
    ReusedOffsets,
    Handovers,
    Rollouts,
    LostPulls,
    PoisonMessages,
}

impl Guard {
    pub(crate) const ALL: [Self; 5] = [
        Self::ReusedOffsets,
        Self::Handovers,
        Self::Rollouts,
        Self::LostPulls,
        Self::PoisonMessages,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReusedOffsets => "reused_offsets",
            Self::Handovers => "handovers",
            Self::Rollouts => "rollouts",
            Self::LostPulls => "lost_pulls",
            Self::PoisonMessages => "poison_messages",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct GuardMetrics {
    actions: Family<[(&'static str, &'static str); 1], Counter>,
}

impl GuardMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = Self::default();
        let help = "Requests on which a guard has acted, and rebalances that it has forced";
        registry.register("guard_actions", help, this.actions.clone());

        // A series that starts at 0 shows its first increase.
        for guard in Guard::ALL {
            this.actions.get_or_create(&[("guard", guard.name())]).inc_by(0);
        }
        this
    }

    pub(crate) fn count(&self, guard: Guard) {
        self.actions.get_or_create(&[("guard", guard.name())]).inc();
    }
}
