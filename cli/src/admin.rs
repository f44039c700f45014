//! `mqadmin`: topics, consumer groups, connections and leaders.
//!
//! Names and flags are RocketMQ's; the calls go over `raftmq.admin.v1` to any access point.

use std::{
    future::Future,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use clap::Parser;
use proto::admin::{ClusterStatusRequest, GroupStatus, admin_client::AdminClient};
use proto::scope::Scope;
use tonic::{Request, Response, Status, transport::Channel};

use self::operator::Operator;
use crate::{failure::Failure, output::Report, security::SecurityArgs};

mod acl;
mod added;
mod allocate;
mod attributes;
mod backoff;
mod backup;
mod balance;
mod broker_config;
mod catch_up;
mod certificates;
mod change;
mod clone_offsets;
mod cluster;
mod command;
mod completion;
mod connections;
mod consume_message;
mod consumer_group;
mod consumer_status;
mod dead_letters;
mod export;
mod import_acl;
mod import_metadata;
mod in_flight;
mod init_security;
mod invocation;
mod lite;
mod local_cluster;
mod log_level;
mod manual;
mod members;
mod messages;
mod nodes;
mod offsets;
mod operator;
mod plain_acl;
mod progress;
mod queue_counts;
mod raft_status;
mod replicas;
mod retire_broker;
mod rocketmq;
mod rocketmq_metadata;
mod route;
mod send_message;
mod send_time;
mod snapshot;
mod stats;
mod time;
mod timers;
mod topic;
mod transaction;
mod users;
mod write_permission;

pub use command::Command;
pub use invocation::Invocation;

/// Timeout of an ordinary call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a call whose duration depends on the node's disk.
const LONG_CALL_TIMEOUT: Duration = Duration::from_mins(10);

/// The largest response: one page of messages from each of many brokers.
const MAX_RESPONSE_BYTES: usize = 1 << 30;

#[derive(Debug, Parser)]
#[command(name = "mqadmin", version, about = "Administers a RaftMQ cluster.")]
pub struct Args {
    /// Addresses of any NameServers or brokers: HOST:PORT, separated by `;`.
    #[arg(
        short = 'n',
        long = "namesrvAddr",
        global = true,
        env = "NAMESRV_ADDR",
        default_value = "127.0.0.1:9876"
    )]
    pub namesrv: String,

    /// File with the operators' secret, for brokers with admin.secret_file.
    #[arg(long = "secret-file", global = true, env = "RAFTMQ_SECRET_FILE", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,

    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub json: bool,

    #[command(subcommand)]
    pub command: Command,
}

/// Runs one command, unsigned and in plaintext. [`Invocation`] adds credentials and TLS.
pub async fn run(args: Args) -> Result<Report> {
    run_in(args, None, None).await
}

async fn run_in(
    args: Args,
    cluster: Option<&str>,
    security: Option<&SecurityArgs>,
) -> Result<Report> {
    match args.command {
        Command::Completion(command) => return command.run(),
        Command::LocalCluster(command) => return command.run(args.json).await,
        Command::InitSecurity(command) => return command.run(),
        Command::IssueCertificate(command) => return command.run(),
        Command::ImportAcl(command) if command.dry_run => return command.preview(),
        _ => {}
    }
    let session = Session::open(&args.namesrv, args.secret_file.as_deref(), security).await?;
    let session = session.within(cluster).await?;
    args.command.run(&session, &args.namesrv, args.json).await
}

/// A connection to an access point.
#[derive(Clone)]
struct Session {
    scope: Scope,
    client: AdminClient<Channel>,
    channel: Channel,
    address: String,
    operator: Operator,
}

impl Session {
    fn new(channel: Channel, address: String, operator: Operator) -> Self {
        let client =
            AdminClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Self { scope: Scope::default(), client, channel, address, operator }
    }

    async fn open(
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
    async fn within(&self, cluster: Option<&str>) -> Result<Self> {
        let mut session = self.clone();
        if let Some(cluster) = cluster
            && self.scope.cluster.as_deref() != Some(cluster)
        {
            cluster::brokers_of(self, cluster).await?;
            session.scope.cluster = Some(cluster.to_owned());
        }
        Ok(session)
    }

    /// Makes a call with the ordinary timeout.
    async fn call<Q, A, F>(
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
    async fn call_long<Q, A, F>(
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

    async fn broker_groups(&self) -> Result<Vec<GroupStatus>, Failure> {
        let response = self
            .call(ClusterStatusRequest {}, |mut c, r| async move { c.cluster_status(r).await })
            .await?;
        Failure::of(response.error)?;
        let wanted = |group: &GroupStatus| {
            self.scope.cluster.as_ref().is_none_or(|name| group.cluster == *name)
        };
        Ok(response.groups.into_iter().filter(wanted).collect())
    }
}
