//! The leader's evidence that responses reached their push consumers, by delivery id. Uses no clock
//! and no network. `docs/decisions/0027-confirmed-deliveries.md` explains the rules.

use std::collections::{HashMap, HashSet};

use proto::{ConsumerGroup, Timestamp};

use crate::machine::UnrenewedResponse;

/// Maximum reports kept between two calls of [`Receipts::retain`].
const MAX_REPORTS: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    /// An access point has written these responses to their end.
    reported: HashSet<u64>,
    /// The responses that may be lost, and whether a consumer has used one of their handles.
    uncertain: HashMap<u64, (ConsumerGroup, bool)>,
}

/// What is known about a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// No failure has affected it.
    Intact,
    /// A part may be lost, and the consumer has used another since the last assessment.
    InUse,
    /// It may be lost.
    None,
}

impl Receipts {
    pub(crate) fn report(&mut self, id: u64) {
        if self.reported.len() < MAX_REPORTS {
            self.reported.insert(id);
        }
    }

    /// Withdraws the report of a response from before this leader's election.
    pub(crate) fn distrust(&mut self, id: u64) {
        self.reported.remove(&id);
    }

    /// Records that a member of the group presented a handle of this response.
    pub(crate) fn note_use(&mut self, id: u64, by: &ConsumerGroup) {
        if let Some((group, is_used)) = self.uncertain.get_mut(&id) {
            *is_used |= group == by;
        }
    }

    /// Forgets all other responses.
    pub(crate) fn retain(&mut self, responses: &[UnrenewedResponse]) {
        let ids: HashSet<u64> = responses.iter().map(|response| response.id).collect();
        self.reported.retain(|id| ids.contains(id));
        self.uncertain.retain(|id, _| ids.contains(id));
    }

    /// The times are those of this leader's election, and of the client's last broken connection.
    pub(crate) fn assess(
        &mut self,
        response: &UnrenewedResponse,
        elected: Timestamp,
        disconnected: Timestamp,
    ) -> Evidence {
        let UnrenewedResponse { id, since, group, .. } = response;
        if *since < disconnected {
            // The written bytes may not have arrived.
            self.reported.remove(id);
        } else if self.reported.contains(id)
            || *since >= elected && !self.uncertain.contains_key(id)
        {
            return Evidence::Intact;
        }
        match self.uncertain.insert(*id, (group.clone(), false)) {
            Some((_, true)) => Evidence::InUse,
            Some((_, false)) | None => Evidence::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{group, topic};

    const ELECTED: Timestamp = Timestamp(10);
    const DISCONNECTED: Timestamp = Timestamp(10);
    const LONG_AGO: Timestamp = Timestamp(0);

    fn response(since: u64) -> UnrenewedResponse {
        let client = "c".parse().unwrap();
        let since = Timestamp(since);
        UnrenewedResponse { group: group(), topic: topic(), client, id: 1, since }
    }

    #[test]
    fn a_report_outweighs_an_election_but_not_a_broken_connection() {
        let mut receipts = Receipts::default();
        assert_eq!(receipts.assess(&response(10), ELECTED, LONG_AGO), Evidence::Intact);
        assert_eq!(receipts.assess(&response(5), ELECTED, LONG_AGO), Evidence::None);
        receipts.report(1);
        assert_eq!(receipts.assess(&response(5), ELECTED, LONG_AGO), Evidence::Intact);
        assert_eq!(receipts.assess(&response(5), LONG_AGO, DISCONNECTED), Evidence::None);
    }

    #[test]
    fn a_use_extends_a_response_once() {
        let mut receipts = Receipts::default();
        receipts.report(1);
        assert_eq!(receipts.assess(&response(5), LONG_AGO, DISCONNECTED), Evidence::None);
        receipts.note_use(1, &"other".parse().unwrap());
        assert_eq!(receipts.assess(&response(5), LONG_AGO, DISCONNECTED), Evidence::None);
        receipts.note_use(1, &group());
        assert_eq!(receipts.assess(&response(5), LONG_AGO, DISCONNECTED), Evidence::InUse);
        assert_eq!(receipts.assess(&response(20), LONG_AGO, DISCONNECTED), Evidence::None);
        receipts.retain(&[]);
        assert!(receipts.uncertain.is_empty());
    }
}
