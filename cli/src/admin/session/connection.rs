//! The connection to an access point, over which commands make their admin calls.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use proto::{
    admin::{self, ClusterStatusRequest, GroupStatus, admin_client::AdminClient},
    scope::Scope,
};
use raftmq_admin::{Call, Client, Effect};
use tonic::{Request, Response, Status, transport::Channel};

use super::{
    failover::{AccessPoints, Attempts, Connection},
    operator::{CALL_TIMEOUT, Operator},
};
use crate::{failure::Failure, security::SecurityArgs};

/// Timeout of a call whose duration depends on the node's disk.
const LONG_CALL_TIMEOUT: Duration = Duration::from_mins(10);

/// A connection to one of the access points. Its calls fail over to the others.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) scope: Scope,
    access_points: Arc<AccessPoints>,
    pub(crate) operator: Operator,
}

impl Session {
    /// A session with one node.
    pub(crate) fn new(channel: Channel, address: String, operator: Operator) -> Self {
        let connection = Connection { address, channel };
        let access_points = AccessPoints::only(connection, operator.connector.clone());
        Self { scope: Scope::default(), access_points: Arc::new(access_points), operator }
    }

    pub(crate) async fn open(
        addresses: &str,
        secret_file: Option<&Path>,
        security: &SecurityArgs,
    ) -> Result<Self> {
        let connector = security.connector()?.with_tls_if_signed()?;
        let operator = Operator::new(secret_file, connector)?;
        let access_points = AccessPoints::dial(addresses, operator.connector.clone()).await?;
        Ok(Self { scope: Scope::default(), access_points: Arc::new(access_points), operator })
    }

    /// The address of the access point that is in use.
    pub(crate) fn address(&self) -> String {
        self.access_points.current().address
    }

    /// Whether the network cannot read its calls, whichever access point they fail over to.
    pub(crate) fn is_private(&self) -> bool {
        self.access_points.are_private()
    }

    /// A session that stays with the first access point that responds. It is for a command that acts
    /// on that node or on its region, where another address would mean something else.
    pub(crate) async fn pinned(&self) -> Result<Self, Failure> {
        Box::pin(self.find_responding()).await?;

        let Connection { address, channel } = self.access_points.current();
        let mut session = Self::new(channel, address, self.operator.clone());
        session.scope = self.scope.clone();
        Ok(session)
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

    /// The response, unless any part of the call has failed.
    pub(crate) async fn call<R: Call>(&self, request: R) -> Result<R::Response, Failure> {
        let mut response = self.partial(request).await?;
        Failure::of(R::error_of(&mut response).take()).map(|()| response)
    }

    /// The response, with the error of any broker group left in it.
    pub(crate) async fn partial<R: Call>(&self, request: R) -> Result<R::Response, Failure> {
        self.call_within(CALL_TIMEOUT, request).await
    }

    /// Like [`Self::partial`], with the long timeout.
    pub(crate) async fn partial_long<R: Call>(&self, request: R) -> Result<R::Response, Failure> {
        self.call_within(LONG_CALL_TIMEOUT, request).await
    }

    /// Reads from another service of the access point.
    pub(crate) async fn read_service<Q: Clone, A, F>(
        &self,
        request: Q,
        rpc: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let mut attempts = Attempts::new(&self.access_points, Effect::Read);
        Box::pin(self.call_with_failover(&mut attempts, CALL_TIMEOUT, request, rpc)).await
    }

    async fn call_within<R: Call>(
        &self,
        timeout: Duration,
        request: R,
    ) -> Result<R::Response, Failure> {
        // A change that is sent to a frozen access point may be applied whenever that resumes.
        if request.effect() != Effect::Read {
            Box::pin(self.find_responding()).await?;
        }

        let mut attempts = Attempts::new(&self.access_points, request.effect());
        let call = self.call_with_failover(&mut attempts, timeout, request, R::remote);
        let mut response = Box::pin(call).await?;
        if let Some(error) = R::error_of(&mut response) {
            attempts.correct(error);
        }
        Ok(response)
    }

    async fn call_with_failover<Q: Clone, A, F>(
        &self,
        attempts: &mut Attempts<'_>,
        timeout: Duration,
        request: Q,
        rpc: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Failure>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        loop {
            let mut signed = self.operator.request_without_timeout(request.clone());
            signed.set_timeout(timeout);
            self.scope.write(signed.metadata_mut());

            let status = match rpc(attempts.channel(), signed).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => status,
            };
            Box::pin(attempts.fail_over(&status)).await?;
        }
    }

    /// Moves on to an access point that responds, if there are several to choose from.
    async fn find_responding(&self) -> Result<(), Failure> {
        if !self.access_points.has_several() {
            return Ok(());
        }

        let probe = self.read_service(ClusterStatusRequest {}, |channel, request| async move {
            AdminClient::new(channel).cluster_status(request).await
        });
        match probe.await {
            // A refusal is a response too.
            Ok(_) | Err(Failure::Rejected(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    pub(crate) async fn broker_groups(&self) -> Result<Vec<GroupStatus>, Failure> {
        let response = self.call(ClusterStatusRequest {}).await?;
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
                self.address(),
                if known.is_empty() { "none".into() } else { known.join(", ") }
            )));
        }
        Ok(names)
    }
}

impl Client for Session {
    async fn send<R: Call>(&self, request: R) -> Result<R::Response, admin::Error> {
        self.partial(request).await.map_err(Failure::into_error)
    }
}
