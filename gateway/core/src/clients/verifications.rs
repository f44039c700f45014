//! Returns a client's response to a `VerifyMessageCommand` to the leader that sent the command.
//!
//! The leader awaits it like a classic client's response, under the id that is the command's nonce.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proto::{
    BrokerName, ClientId,
    classic::{Relayed, Request, request::Operation},
    hop_rpc::ReaderRequest,
    v2,
};
use tonic::metadata::MetadataMap;
use tracing::debug;

use crate::{
    Caller, HOLD,
    forward::{
        forwarder::{ForwardContext, Forwarder},
        operation::classic::Classic,
        retry::Retry,
    },
    status::verification,
};

/// No leader waits longer for a response.
const PENDING_TTL: Duration = Duration::from_secs(15);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The commands that await a response, by client id and nonce.
#[derive(Debug, Default)]
pub(crate) struct Verifications(Mutex<HashMap<(String, String), Pending>>);

#[derive(Debug)]
struct Pending {
    group: BrokerName,
    sent: Instant,
}

impl Verifications {
    /// Records that the leader of `group` is sending a command to the client.
    pub(super) fn add(&self, client_id: &str, nonce: &str, group: &BrokerName) {
        let mut all = self.0.lock();
        all.retain(|_, pending| pending.sent.elapsed() < PENDING_TTL);

        let pending = Pending { group: group.clone(), sent: Instant::now() };
        all.insert((client_id.to_owned(), nonce.to_owned()), pending);
    }

    /// The report of a client's response. `None` if no leader has asked this client for it.
    pub(super) fn take_report(
        &self,
        client_id: &ClientId,
        nonce: String,
        status: &v2::Status,
    ) -> Option<Report> {
        let id = nonce.parse().ok()?;
        let key = (client_id.to_string(), nonce);
        let Pending { group, sent } = self.0.lock().remove(&key)?;

        let response = Some(verification::response(status, sent.elapsed()));
        Some(Report { group, relayed: Relayed { id, response } })
    }
}

/// A client's response, on its way to the leader of `group`.
pub(super) struct Report {
    group: BrokerName,
    relayed: Relayed,
}

impl Report {
    pub(super) async fn send(self, forwarder: &Forwarder) {
        let Self { group, relayed } = self;
        let request = ReaderRequest {
            request: Some(Request { operation: Some(Operation::Relayed(relayed)) }),
            ..Default::default()
        };

        let context = ForwardContext {
            caller: &Caller::this_node(Instant::now() + REPORT_TIMEOUT),
            metadata: &MetadataMap::new(),
            group: &group,
            retry: Retry::Idempotent,
            hold: HOLD,
            can_reroute: false,
        };
        if let Err(error) = forwarder.call::<Classic<false>>(&context, request).await {
            debug!(%group, error = %error, "failed to report the result of a direct consumption");
        }
    }
}
