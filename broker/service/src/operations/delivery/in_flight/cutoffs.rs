//! The times before which deliveries may never have reached their client: the leader's election,
//! and each client's last broken connection.
//!
//! With auto-renewal a lost message would stay invisible for hours, because its client is alive. So
//! an earlier delivery is renewed only if it was renewed before, or with evidence from `receipts`.

use std::{collections::HashMap, time::Duration};

use proto::{ClientId, Timestamp, limits::AUTO_RENEW_INVISIBLE};

/// Margin, because the report of a loss may overtake the response that was lost.
const IN_FLIGHT_MARGIN: Duration = Duration::from_secs(1);

/// The log times from which deliveries count as confirmed.
#[derive(Debug, Default)]
pub(crate) struct ConfirmationCutoffs {
    all: Timestamp,
    /// Per-client times. An entry is dropped once the deliveries it affects have
    /// expired.
    clients: HashMap<ClientId, Timestamp>,
}

impl ConfirmationCutoffs {
    pub(super) fn of_all(&mut self, now: Timestamp) {
        self.all = just_after(now);
    }

    pub(crate) fn of(&mut self, clients: impl IntoIterator<Item = ClientId>, now: Timestamp) {
        self.clients.retain(|_, until| until.plus(AUTO_RENEW_INVISIBLE) >= now);
        let until = now.plus(IN_FLIGHT_MARGIN);
        self.clients.extend(clients.into_iter().map(|client| (client, until)));
    }

    /// The times of the election, and of the client's last broken connection.
    pub(crate) fn both(&self, client: &ClientId) -> (Timestamp, Timestamp) {
        (self.all, self.clients.get(client).copied().unwrap_or_default())
    }
}

/// Deliveries of the current millisecond are unconfirmed too.
fn just_after(now: Timestamp) -> Timestamp {
    Timestamp(now.0 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(name: &str) -> ClientId {
        name.parse().expect("valid")
    }

    #[test]
    fn a_client_is_doubted_by_its_own_losses_and_by_everybodys() {
        let mut confirmation_cutoffs = ConfirmationCutoffs::default();
        assert_eq!(confirmation_cutoffs.both(&client("a")), (Timestamp(0), Timestamp(0)));
        confirmation_cutoffs.of([client("a")], Timestamp(10));
        assert_eq!(confirmation_cutoffs.both(&client("a")), (Timestamp(0), Timestamp(1_010)));
        assert_eq!(confirmation_cutoffs.both(&client("b")), (Timestamp(0), Timestamp(0)));
        confirmation_cutoffs.of_all(Timestamp(2_000));
        assert_eq!(confirmation_cutoffs.both(&client("a")), (Timestamp(2_001), Timestamp(1_010)));
        assert_eq!(confirmation_cutoffs.both(&client("b")), (Timestamp(2_001), Timestamp(0)));
    }

    #[test]
    fn doubts_that_concern_nothing_any_more_are_forgotten() {
        let mut confirmation_cutoffs = ConfirmationCutoffs::default();
        confirmation_cutoffs.of([client("a")], Timestamp(10));
        let end = Timestamp(10).plus(IN_FLIGHT_MARGIN).plus(AUTO_RENEW_INVISIBLE);
        confirmation_cutoffs.of([client("b")], end);
        assert_eq!(confirmation_cutoffs.clients.len(), 2);
        confirmation_cutoffs.of([], end.plus(Duration::from_millis(1)));
        assert_eq!(confirmation_cutoffs.clients.len(), 1);
    }
}
