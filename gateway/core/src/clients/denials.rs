//! Reports the consumers that this access point has refused to all leaders, which show them to
//! operators. A report that fails is dropped, because the consumers try again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use proto::hop_rpc::{ReportDenialsRequest, denials_client::DenialsClient};
use tonic::{Request, Status, metadata::MetadataMap, transport::Channel};
use tracing::debug;

use crate::{
    Caller, HOLD, Local,
    forward::{
        channels::Lane,
        forwarder::ForwardContext,
        operation::Operation,
        retry::{Failure, Retry},
    },
    gateway::State,
};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until dropped, if access control is on.
pub(crate) async fn report(state: Arc<State>) {
    let Some(authorizer) = &state.authorizer else { return };
    let forwarder = &state.forwarder;
    loop {
        let denials = authorizer.denied_consumers.take().await;
        if denials.is_empty() {
            continue;
        }

        let caller = &Caller::this_node(Instant::now() + REPORT_TIMEOUT);
        let metadata = &MetadataMap::new();
        let groups = forwarder.directory.groups();
        let mut reports = Vec::new();
        for group in &groups {
            let mut request =
                ReportDenialsRequest { broker_name: group.to_string(), ..Default::default() };
            request.denials.clone_from(&denials);

            let retry = Retry::Idempotent;
            let context =
                ForwardContext { caller, metadata, group, retry, hold: HOLD, can_reroute: true };
            reports.push(async move {
                if let Err(error) = forwarder.call::<ReportDenials>(&context, request).await {
                    debug!(%group, error = %error, "failed to report refused consumers");
                }
            });
        }

        join_all(reports).await;
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

struct ReportDenials;

impl Operation for ReportDenials {
    type Request = ReportDenialsRequest;
    type Response = ();
    const LANE: Lane = Lane::Unary;
    const IS_FOR_CLIENT: bool = false;

    async fn local(local: &dyn Local, _: &Caller, request: Self::Request) -> Result<(), Failure> {
        Ok(local.note_denials(request)?)
    }

    async fn remote(channel: Channel, request: Request<Self::Request>) -> Result<(), Status> {
        DenialsClient::new(channel).report_denials(request).await.map(drop)
    }
}
