//! Turns the guards on and off, and reports their actions. See decision 62.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::{ClientId, ConsumerGroup, Topic};

use super::Replica;
use super::incidents::{Cause, Incident};
use crate::monitoring::guards::Guard;
use crate::settings::Config;

/// The values of the guards' settings.
#[derive(Debug, Default)]
pub(super) struct Switches([AtomicBool; Guard::ALL.len()]);

impl Switches {
    /// Returns whether any has changed.
    pub(super) fn set(&self, config: &Config) -> bool {
        let mut has_changed = false;
        for guard in Guard::ALL {
            let is_on = match guard {
                Guard::ReusedOffsets => config.guards.reused_offsets,
                Guard::Handovers => config.guards.handovers,
                Guard::Rollouts => config.guards.rollouts,
                Guard::LostPulls => config.guards.lost_pulls,
                Guard::PoisonMessages => config.guards.poison_messages,
            };
            has_changed |= self.0[guard as usize].swap(is_on, Ordering::Relaxed) != is_on;
        }
        has_changed
    }
}

/// The consumer that a request comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Consumer<'a> {
    pub(crate) group: &'a ConsumerGroup,
    pub(crate) topic: Option<&'a Topic>,
    /// A classic client is unknown until its first heartbeat on a connection.
    pub(crate) client: Option<&'a ClientId>,
}

impl Replica {
    pub(crate) fn is_on(&self, guard: Guard) -> bool {
        self.guards.0[guard as usize].load(Ordering::Relaxed)
    }

    /// Counts an action of a guard, and logs it at a bounded rate.
    pub(crate) fn report_guard(&self, guard: Guard, consumer: Consumer<'_>, reason: &dyn Display) {
        self.metrics.guards.count(guard);

        let Consumer { group, topic, client } = consumer;
        let incident = Incident::new(Cause::Guard(guard), topic, client.map(ClientId::as_str));
        let Some(suppressed) = self.incidents.note(group, incident, reason) else { return };

        let action = match guard {
            Guard::ReusedOffsets => "a consumer's offset is not accepted",
            Guard::Handovers => "messages are held for a hand-over",
            Guard::Rollouts => "messages are held for a rollout",
            Guard::LostPulls => "a consumer has lost pulls; forcing a rebalance",
            Guard::PoisonMessages => "unanswered messages are redelivered apart",
        };
        let guard = guard.name();
        let topic = topic.map(tracing::field::display);
        let client = client.map_or("unknown", ClientId::as_str);
        tracing::info!(guard, %group, topic, client, reason = reason.to_string(), suppressed, "{action}");
    }
}
