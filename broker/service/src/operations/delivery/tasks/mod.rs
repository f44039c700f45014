//! The leader's tasks for deliveries in flight.

pub mod auto_renew;
pub mod confirm;
pub mod departures;
pub mod in_flight_limits;
pub mod lost_responses;
