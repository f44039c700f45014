//! The leader's tasks for deliveries in flight.

pub(crate) mod auto_renew;
pub(crate) mod confirm;
pub(crate) mod in_flight_limits;
pub(crate) mod lost_responses;
