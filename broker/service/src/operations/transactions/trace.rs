//! Adds the trace events of transactions.

use super::TransactionOps;
use crate::machine::Transaction;
use crate::machine::base::trace::{Event, Kind, Subject};

impl TransactionOps {
    /// `None` unless the topic is traced. An event has the time of this call.
    pub(super) fn trace_event(&self, kind: Kind, half: &Transaction) -> Option<Event> {
        self.view.may_hold_traced(&half.topic).then(|| {
            let subject = Subject::Half { position: half.position, len: half.len };
            Event {
                attempt: half.checks,
                ..Event::new(kind, self.view.now(), &half.topic, subject)
            }
        })
    }

    /// Leaves out the transactions that ended before the command was applied.
    pub(super) fn trace_parked(&self, proposed: &[Transaction]) {
        let current = proposed.iter().filter_map(|half| self.view.transaction(half.number));

        for half in current.filter(|half| half.parked) {
            if let Some(event) = self.trace_event(Kind::TransactionParked, &half) {
                self.view.traces().add(event);
            }
        }
    }
}
