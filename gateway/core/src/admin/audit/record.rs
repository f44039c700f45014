//! One line of the audit log, and the caller that it names.

use std::net::{IpAddr, Ipv4Addr};

use proto::{
    admin::{Error, error::Fate},
    hop,
};
use serde_json::{Value, json};
use tonic::{Code, Request, Status};

use super::json::request_json;
use crate::{
    audit::{CHANGES, TARGET, printable},
    auth::Access,
    listener::ConnectionInfo,
};

/// Stands for a value that could not be read.
pub const UNKNOWN: &str = "unknown";
/// A longer field is truncated.
const FIELD_BYTES: usize = 16 << 10;

/// The protocol and address of a caller. An adapter that calls the admin services directly adds it to
/// the extensions of its requests; without it they count as the node's own, and are not audited.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    protocol: &'static str,
    source: IpAddr,
}

impl Origin {
    /// `protocol` is the name in the audit log.
    pub fn new(protocol: &'static str, source: IpAddr) -> Self {
        Self { protocol, source: source.to_canonical() }
    }

    pub(super) fn of<T>(request: &Request<T>) -> Option<Self> {
        request.extensions().get::<Self>().copied().or_else(|| {
            let peer = request.extensions().get::<ConnectionInfo>()?.peer;
            Some(Self::new("grpc", peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.ip())))
        })
    }
}

/// Logs that a call of the backup service of this broker group begins.
pub fn audit_backup<T>(request: &Request<T>, operation: &'static str, broker_name: &str) {
    Record::of(request, operation, "Backup", format!("Broker:{broker_name}")).outcome = "started";
}

/// Runs a change to one replica of a broker group, and logs it with its request and outcome.
///
/// # Errors
/// That of `change`.
pub async fn audit_broker_change<Q: prost::Message + Sync, A>(
    request: &Request<Q>,
    operation: &'static str,
    broker_name: &str,
    change: impl Future<Output = Result<A, Status>>,
) -> Result<A, Status> {
    let mut record = Record::of(request, operation, "Update", format!("Broker:{broker_name}"));
    record.request = request_json(operation, &request.get_ref().encode_to_vec());

    let result = change.await;
    match &result {
        Ok(_) => record.end(None),
        // A replica refuses with this code while it sees, or misses, the other region's leader.
        Err(status) if status.code() == Code::Aborted => {
            record.end_with_status(&Status::failed_precondition(status.message()));
        }
        Err(status) => record.end_with_status(status),
    }
    result
}

/// A change in progress. It is logged when dropped, so that a cancelled change is recorded too.
#[derive(Debug)]
pub struct Record {
    origin: Option<Origin>,
    user: String,
    operation: &'static str,
    action: &'static str,
    resource: String,
    pub request: Option<Value>,
    pub old: Option<Value>,
    pub new: Option<Value>,
    pub(super) result: Option<Value>,
    outcome: &'static str,
    error: Option<String>,
}

impl Record {
    /// Starts the record for the caller of `request`.
    pub fn of<T>(
        request: &Request<T>,
        operation: &'static str,
        action: &'static str,
        resource: String,
    ) -> Self {
        Self {
            origin: Origin::of(request),
            user: request.extensions().get::<Access>().map_or("", Access::user).to_owned(),
            operation,
            action,
            resource,
            request: None,
            old: None,
            new: None,
            result: None,
            outcome: UNKNOWN,
            error: None,
        }
    }

    /// Sets the outcome from the error field of a response.
    pub fn end(&mut self, error: Option<&Error>) {
        self.outcome = match error.map(Error::fate) {
            None => "done",
            Some(_) if error.is_some_and(|error| !error.done_on.is_empty()) => "partial",
            Some(Fate::Rejected) => "rejected",
            Some(Fate::NotDone) => "failed",
            Some(Fate::Unknown | Fate::Unspecified) => UNKNOWN,
        };
        self.error = error.map(|error| error.message.clone());
    }

    /// Sets the outcome from a gRPC error.
    pub(crate) fn end_with_status(&mut self, status: &Status) {
        let fate = match (status.code(), hop::outcome(status)) {
            (_, Some(hop::Outcome::NotDone)) => Fate::NotDone,
            (Code::InvalidArgument | Code::FailedPrecondition, _) => Fate::Rejected,
            _ => Fate::Unknown,
        };
        self.end(Some(&Error {
            fate: fate.into(),
            message: status.message().to_owned(),
            ..Default::default()
        }));
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let Some(Origin { protocol, source }) = self.origin else { return };
        let cancelled = (self.outcome == UNKNOWN).then_some("the call was cancelled");
        CHANGES.inc();
        tracing::info!(
            target: TARGET,
            user = printable(&self.user),
            %source,
            protocol,
            operation = self.operation,
            action = self.action,
            resource = printable(prefix(&self.resource)),
            outcome = self.outcome,
            error = self.error.as_deref().or(cancelled).map(|error| printable(prefix(error))),
            old = self.old.as_ref().map(json_field),
            new = self.new.as_ref().map(json_field),
            request = self.request.as_ref().map(json_field),
            result = self.result.as_ref().map(json_field),
            "administrative change"
        );
    }
}

fn prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(FIELD_BYTES)]
}

/// Valid JSON, also if it is truncated.
fn json_field(value: &Value) -> String {
    let mut text = value.to_string();
    if text.len() > FIELD_BYTES {
        text = json!({ "truncated": prefix(&text) }).to_string();
    }
    printable(&text)
}
