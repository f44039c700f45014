//! Applies `ConfirmDeliveries`, and lists the responses that need it.

use std::time::Duration;

use proto::limits::AUTO_RENEW_INVISIBLE;

use super::{InFlightApplier, commands::ConfirmDeliveries, keys::in_flight::InFlightKey};
use crate::machine::base::{ApplyContext, Outcome};

impl InFlightApplier<'_> {
    pub(crate) fn confirm_deliveries(
        &mut self,
        at: ApplyContext,
        c: &ConfirmDeliveries,
    ) -> Outcome {
        let ids = self.catalog.groups.id(&c.group).zip(self.catalog.topics.id(&c.topic));
        let Some(((group, topic), client)) = ids.zip(self.subscriptions.find_client(&c.client))
        else {
            return Outcome::Renewed { count: 0 };
        };
        let subscription = self.subscriptions.get(group, topic).into_iter();
        let held: Vec<_> = subscription
            .flat_map(|subscription| subscription.in_flight.unrenewed_of(client))
            .filter(|(.., record)| {
                [&c.received, &c.in_use].iter().any(|ids| ids.contains(&record.delivery.id))
            })
            .map(|(queue, offset, _)| InFlightKey { group, topic, queue, offset })
            .collect();
        let mut count = 0;
        for place in held {
            self.subscriptions.update(&place, |delivery| {
                let now = at.stamp.max(delivery.since);
                delivery.due = now.plus(AUTO_RENEW_INVISIBLE);
                // A deadline beyond the first invisible duration marks a delivery as renewed.
                if c.received.contains(&delivery.id) {
                    delivery.due = delivery.due.plus(Duration::from_millis(1));
                } else {
                    delivery.since = now;
                }
            });
            count += 1;
        }
        self.core.unflushed.work += count as usize;
        Outcome::Renewed { count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, group, pick, pop, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::pop::Pop;

    fn confirm(received: u64, in_use: u64) -> Command {
        Command::ConfirmDeliveries(ConfirmDeliveries {
            group: group(),
            topic: topic(),
            client: "c".parse().unwrap(),
            received: [received].into(),
            in_use: [in_use].into(),
        })
    }

    #[test]
    fn golden() {
        let bytes =
            b"\xa0\0\x05audit\0\x06orders\0\x01c\0\x01\0\0\0\0\0\0\0\x02\0\x01\0\0\0\0\0\0\0\x03";
        assert_eq!(confirm(2, 3).encode().concat(), bytes);
        assert_eq!(Command::decode(bytes[..].into()), Ok(confirm(2, 3)));
    }

    #[test]
    fn only_a_received_response_counts_as_renewed_after_a_restart() {
        let mut script = Script::with_messages(3);
        let [received, in_use, lost] = [0, 1, 2].map(|at| {
            let pop = pop("c", vec![pick(0, at..at + 1, &[at])]);
            script.pops(Pop { auto_renew: true, invisible_ms: 60_000, ..pop })[0].delivery
        });
        let start = script.now().0;
        let outcome = script.at(start + 5000).execute(confirm(received, in_use));
        assert_eq!(outcome, Outcome::Renewed { count: 2 });
        let mut script = script.restarted();
        let unrenewed: Vec<_> =
            script.state.unrenewed_responses(&group()).iter().map(|response| response.id).collect();
        assert_eq!(unrenewed, [in_use, lost]);
        assert_eq!(script.at(start + 64_000).due(), [2]);
    }
}
