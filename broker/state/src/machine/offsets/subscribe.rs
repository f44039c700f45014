//! Applies `AddSubscriptions`: records which consumer groups read a topic, and since when.

use super::OffsetApplier;
use crate::machine::base::{Outcome, Rejection};
use crate::machine::catalog::{AddSubscriptions, Subscribe};
use crate::machine::subscriptions;

impl OffsetApplier<'_> {
    /// At the limit of consumer groups, it adds those that it can and is rejected.
    pub(crate) fn add_subscriptions(&mut self, c: &AddSubscriptions) -> Result<Outcome, Rejection> {
        let mut outcome = Ok(Outcome::Done);
        for Subscribe { group, topic, since } in &c.0 {
            let Some(topic) = self.catalog.topics.id(topic) else { continue };
            if self.catalog.is_closed_lane(group, topic) {
                continue;
            }
            match self.catalog.ensure_group(self.core, group) {
                Ok(group) if self.subscriptions.get(group, topic).is_none() => {
                    self.subscriptions.add(group, topic, *since);
                    subscriptions::keys::subscription::put(
                        &mut self.core.batch,
                        group,
                        topic,
                        *since,
                    );
                }
                Ok(_) => {}
                Err(rejection) => outcome = Err(rejection),
            }
        }
        outcome
    }
}
