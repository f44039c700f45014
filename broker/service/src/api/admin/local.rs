//! This node's admin service: its fields, deadlines and errors.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::{admin::Error as WireError, admin::error::Fate as WireFate};
use tonic::Status;

use crate::api::status;
use crate::api::status::leader_error;
use crate::operations::Broker;
use crate::replica::{Error, ErrorOutcome};

/// Timeout of an admin call, longer than a producer's.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// This node's admin service.
#[derive(Debug, Clone)]
pub struct LocalAdmin {
    pub(super) broker: Arc<Broker>,
    pub(super) cluster: String,
    /// The flush mode, for status reports.
    pub(super) flush: &'static str,
}

impl LocalAdmin {
    /// Creates the service for `broker`, a member of `cluster`.
    pub fn new(broker: Arc<Broker>, cluster: String, flush: &'static str) -> Self {
        LocalAdmin { broker, cluster, flush }
    }

    pub(super) fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// The status for a call during which this node lost leadership.
    pub(super) fn not_leader(&self) -> Status {
        match self.leading() {
            Err(status) => status,
            Ok(()) => {
                gateway_core::status::refusal(&leader_error(&Error::NotLeader { leader: None }))
            }
        }
    }

    /// Fails unless this node is the leader, with a status that the calling node understands.
    pub(super) fn leading(&self) -> Result<(), Status> {
        self.broker
            .replica
            .leading()
            .map_err(|error| gateway_core::status::refusal(&leader_error(&error)))
    }
}

/// Converts an error for the response. Returns `Err` if another node may be able to serve the call.
pub(crate) fn to_wire_error(error: &Error) -> Result<WireError, Status> {
    if let Err(missed) = status::for_client(error) {
        return Err(gateway_core::status::refusal(&missed));
    }
    Ok(to_wire(error))
}

pub(super) fn to_wire(error: &Error) -> WireError {
    let fate = match error.outcome() {
        ErrorOutcome::Rejected => WireFate::Rejected,
        ErrorOutcome::NotDone => WireFate::NotDone,
        ErrorOutcome::Unknown => WireFate::Unknown,
    };
    WireError::new(fate, error.cause(), error.to_string())
}

pub(crate) fn deadline() -> Instant {
    Instant::now() + CALL_TIMEOUT
}
