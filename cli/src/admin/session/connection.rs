//! The connection to an access point, over which commands make their admin calls.

use std::{path::Path, time::Duration};

use anyhow::{Result, bail};
use proto::{
    admin::{ClusterStatusRequest, GroupStatus, admin_client::AdminClient},
    scope::Scope,
};
use tonic::{Code, Request, Response, Status, transport::Channel};

use super::operator::{CALL_TIMEOUT, Operator};
use crate::{failure::Failure, security::SecurityArgs};

/// Timeout of a call whose duration depends on the node's disk.
const LONG_CALL_TIMEOUT: Duration = Duration::from_mins(10);

/// The largest response: one page of messages from each of many brokers.
pub(crate) const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// `None` from a server of an earlier release, which lacks the RPC.
pub(crate) fn if_served<T>(
    result: Result<Response<T>, Status>,
) -> Result<Response<Option<T>>, Status> {
    match result {
        Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
        result => Ok(result?.map(Some)),
    }
}

/// A connection to an access point.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) scope: Scope,
    client: AdminClient<Channel>,
    pub(crate) channel: Channel,
    pub(crate) address: String,
    pub(crate) operator: Operator,
}

impl Session {
    pub(crate) fn new(channel: Channel, address: String, operator: Operator) -> Self {
        let client =
            AdminClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Self { scope: Scope::default(), client, channel, address, operator }
    }

    pub(crate) async fn open(
        addresses: &str,
        secret_file: Option<&Path>,
        security: Option<&SecurityArgs>,
    ) -> Result<Self> {
        let connector = security.map(SecurityArgs::connector).transpose()?.unwrap_or_default();
        let operator = Operator::new(secret_file, connector)?;
        let (channel, address) = operator.connector.dial(addresses).await?;
        Ok(Self::new(channel, address, operator))
    }

    /// A session limited to this cluster, which must exist.
    pub(crate) async fn within(&self, cluster: Option<&str>) -> Result<Self> {
        let mut session = self.clone();
        if let Some(cluster) = cluster
            && self.scope.cluster.as_deref() != Some(cluster)
        {
            self.brokers_of(cluster).await?;
            session.scope.cluster = Some(cluster.to_owned());
        }
        Ok(session)
    }

    /// Makes a call with the ordinary timeout.
    pub(crate) async fn call<Q, A, F>(
        &self,
        request: Q,
        rpc: impl FnOnce(AdminClient<Channel>, Request<Q>) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_with_timeout(CALL_TIMEOUT, request, rpc).await
    }

    /// Makes a call with the long timeout.
    pub(crate) async fn call_long<Q, A, F>(
        &self,
        request: Q,
        rpc: impl FnOnce(AdminClient<Channel>, Request<Q>) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.call_with_timeout(LONG_CALL_TIMEOUT, request, rpc).await
    }

    async fn call_with_timeout<Q, A, F>(
        &self,
        timeout: Duration,
        request: Q,
        rpc: impl FnOnce(AdminClient<Channel>, Request<Q>) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let mut request = self.operator.request_without_timeout(request);
        request.set_timeout(timeout);
        self.scope.write(request.metadata_mut());
        match rpc(self.client.clone(), request).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(Failure::of_status(&status, &self.address)),
        }
    }

    pub(crate) async fn broker_groups(&self) -> Result<Vec<GroupStatus>, Failure> {
        let response = self
            .call(ClusterStatusRequest {}, |mut c, r| async move { c.cluster_status(r).await })
            .await?;
        Failure::of(response.error)?;
        let wanted = |group: &GroupStatus| {
            self.scope.cluster.as_ref().is_none_or(|name| group.cluster == *name)
        };
        Ok(response.groups.into_iter().filter(wanted).collect())
    }

    /// The names of all brokers of a cluster.
    pub(crate) async fn brokers_of(&self, cluster: &str) -> Result<Vec<String>> {
        let groups = self.broker_groups().await?;
        let names: Vec<_> = groups
            .iter()
            .filter(|group| group.cluster == cluster)
            .map(|group| group.broker_name.clone())
            .collect();
        if names.is_empty() {
            let mut known: Vec<_> = groups.into_iter().map(|group| group.cluster).collect();
            known.sort_unstable();
            known.dedup();
            bail!(Failure::Rejected(format!(
                "there is no cluster {cluster:?}; {} knows: {}",
                self.address,
                if known.is_empty() { "none".into() } else { known.join(", ") }
            )));
        }
        Ok(names)
    }
}
