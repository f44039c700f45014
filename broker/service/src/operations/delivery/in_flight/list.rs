//! Lists unacknowledged deliveries for administrators.

use std::time::Instant;

use proto::{ConsumerGroup, Topic};

use crate::machine::{InFlightAt, Rejection};
use crate::operations::delivery::DeliveryOps;
use crate::replica::Error;

/// Maximum deliveries per response.
const MAX_RESULTS: usize = 10_000;

impl DeliveryOps {
    /// Up to `most` deliveries of a group (0 for the server's limit), and whether there are more.
    /// Linearizable.
    pub(crate) async fn in_flight(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
        most: usize,
        deadline: Instant,
    ) -> Result<(Vec<InFlightAt>, bool), Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        let most = if most == 0 { MAX_RESULTS } else { most.min(MAX_RESULTS) };
        let found = self.view.in_flight(group, topic, most + 1);
        let mut found = found.ok_or(Error::Rejected(Rejection::GroupNotFound))?;
        let more = found.len() > most;
        found.truncate(most);
        Ok((found, more))
    }
}
