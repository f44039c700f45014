//! Returns a client's response to a `VerifyMessageCommand` to the leader that sent the command.
//!
//! The leader awaits it like a classic client's response, under the id that is the command's nonce.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use proto::{
    BrokerName, ClientId,
    classic::{Relayed, Request, request::Operation},
    hop_rpc::ReaderRequest,
    internal::Unpoisoned,
    v2,
};
use tonic::metadata::MetadataMap;
use tracing::debug;

use crate::{
    Caller, HOLD,
    access_point::State,
    forward::{forwarder::ForwardContext, operation::classic::Classic, retry::Retry},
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
        let mut all = self.0.lock().unpoisoned();
        all.retain(|_, pending| pending.sent.elapsed() < PENDING_TTL);

        let pending = Pending { group: group.clone(), sent: Instant::now() };
        all.insert((client_id.to_owned(), nonce.to_owned()), pending);
    }
}

/// Reports the response in the background. One that no leader has asked this client for is dropped.
pub(super) fn report(state: &Arc<State>, client_id: &ClientId, nonce: String, status: &v2::Status) {
    let Ok(id) = nonce.parse() else { return };
    let key = (client_id.to_string(), nonce);
    let Some(Pending { group, sent }) = state.verifications.0.lock().unpoisoned().remove(&key)
    else {
        return;
    };

    let relayed = Relayed { id, response: Some(verification::response(status, sent.elapsed())) };
    let mut request = ReaderRequest::default();
    request.request = Some(Request { operation: Some(Operation::Relayed(relayed)) });

    let state = Arc::clone(state);
    tokio::spawn(async move {
        let context = ForwardContext {
            caller: &Caller::this_node(Instant::now() + REPORT_TIMEOUT),
            metadata: &MetadataMap::new(),
            group: &group,
            retry: Retry::Idempotent,
            hold: HOLD,
            can_reroute: false,
        };
        if let Err(error) = state.forwarder.call::<Classic<false>>(&context, request).await {
            debug!(%group, error = %error, "failed to report the result of a direct consumption");
        }
    });
}
