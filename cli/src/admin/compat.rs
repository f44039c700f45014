//! The released command line of `mqadmin`, converted to the current one.

use std::path::PathBuf;

use anyhow::Result;
use clap::{ArgMatches, FromArgMatches, Parser, Subcommand, error::ErrorKind};

use super::{
    backup,
    brokers::{broker_config, cluster, log_level, quotas, stats},
    command::Command as Current,
    command_line::completion,
    consumers::{
        clone_offsets, connections, consumer_group, consumer_status, dead_letters, in_flight,
        offsets, progress,
    },
    dispatch::Context,
    local_cluster,
    messages::{by_id, consume_message, query, send_message, send_time, timers, transaction},
    metadata::{export, import_metadata},
    names::Names,
    replication::{balance, members, raft_status, replicas, snapshot},
    security::{acl, import_acl, init_security, users},
    topics::{allocate, delete, lite, route, topic, write_permission},
};
use crate::output::Report;

#[derive(Debug, Parser)]
#[command(name = "mqadmin", about = "Administers a RaftMQ cluster.")]
#[command(version = proto::build_info::version_text())]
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

/// Runs one command, unsigned and in plaintext. [`Invocation`](super::Invocation) adds credentials
/// and TLS.
pub async fn run(args: Args) -> Result<Report> {
    let context = Context {
        namesrv: &args.namesrv,
        secret_file: args.secret_file.as_deref(),
        as_json: args.json,
        security: None,
        cluster: None,
        names: Names::default(),
    };
    Current::from(args.command).run(context).await
}

macro_rules! commands {
    (@value $value:ident $args:ty) => { $value };
    ($($name:ident $(($args:ty))?,)*) => {
        #[derive(Debug)]
        pub enum Command {
            $($name $(($args))?,)*
        }

        const NAMES: &[&str] = &[$(stringify!($name)),*];

        impl From<Command> for Current {
            fn from(command: Command) -> Self {
                match command {
                    $(Command::$name $((commands!(@value it $args)))?
                        => Self::$name $((commands!(@value it $args)))?,)*
                }
            }
        }

        impl FromArgMatches for Command {
            fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
                match Current::from_arg_matches(matches)? {
                    $(Current::$name $((commands!(@value it $args)))?
                        => Ok(Self::$name $((commands!(@value it $args)))?),)*
                    _ => Err(clap::Error::new(ErrorKind::InvalidSubcommand)),
                }
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
                let Some((name, flags)) = matches.subcommand() else { return Ok(()) };
                match self {
                    $($(Self::$name(current) if name.eq_ignore_ascii_case(stringify!($name)) => {
                        <$args>::update_from_arg_matches(current, flags)
                    })?)*
                    _ => Self::from_arg_matches(matches).map(|command| *self = command),
                }
            }
        }
    };
}

commands! {
    UpdateTopic(topic::Update), DeleteTopic(delete::DeleteTopic),
    DeleteSubGroup(consumer_group::DeleteGroup), UpdateQuota(quotas::UpdateQuota), QuotaList,
    TopicList, TopicStatus(topic::Status), UpdateTopicPerm(topic::UpdatePermission),
    WipeWritePerm(write_permission::Wipe), AddWritePerm(write_permission::Add),
    TopicRoute(route::Route), SendMessage(send_message::Send),
    ConsumeMessage(consume_message::Consume), ClusterList(cluster::List),
    UpdateSubGroup(consumer_group::Update), GetConsumerConfig(consumer_group::Settings),
    ConsumerProgress(progress::Progress), DlqRedrive(dead_letters::Redrive),
    ResetOffsetByTime(offsets::Reset), SkipAccumulatedMessage(offsets::Skip),
    QueryMsgById(by_id::ById), QueryMsgByKey(query::ByKey), QueryMsgByOffset(query::ByOffset),
    PrintMsg(query::Print), ConsumerConnection(connections::Consumers),
    ProducerConnection(connections::Producers), TimerList(timers::List), TxList(transaction::List),
    TxResolve(transaction::Resolve), TransferLeader(cluster::Transfer),
    BalanceLeaders(balance::Balance), RaftStatus(raft_status::Status),
    AddLearner(members::AddLearner), Promote(members::Promote), Demote(members::Demote),
    RemovePeer(members::Remove), ReplacePeer(members::Replace), UpdatePeer(members::Update),
    Drain(members::Drain), VerifyReplicas(replicas::Verify), Backup(backup::Backup),
    ChangeLogLevel(log_level::Change), BrokerStatus(stats::BrokerStatus), StatsAll(stats::StatsAll),
    BrokerConsumeStats(stats::BrokerConsumeStats), GetBrokerConfig(broker_config::Get),
    UpdateBrokerConfig(broker_config::Update), ConsumerStatus(consumer_status::Status),
    PopInflight(in_flight::List), ListLiteTopics(lite::List),
    CloneGroupOffset(clone_offsets::Clone), SnapshotNow(snapshot::SnapshotNow),
    CheckMsgSendRt(send_time::Check), AllocateMq(allocate::Allocate),
    TopicClusterList(allocate::Clusters), ExportMetadata(export::Export),
    ExportConfigs(export::Configs), ImportMetadata(import_metadata::Import),
    CreateUser(users::Create), UpdateUser(users::Update), DeleteUser(users::Delete),
    GetUser(users::Get), ListUser(users::List), CreateAcl(acl::Put), UpdateAcl(acl::Put),
    DeleteAcl(acl::Delete), GetAcl(acl::Get), ListAcl(acl::List), ImportAcl(import_acl::Import),
    InitSecurity(init_security::Init), IssueCertificate(init_security::Issue),
    LocalCluster(local_cluster::LocalCluster), Completion(completion::Completion),
}

impl Subcommand for Command {
    fn augment_subcommands(parent: clap::Command) -> clap::Command {
        with_released(parent, Current::augment_subcommands)
    }

    fn augment_subcommands_for_update(parent: clap::Command) -> clap::Command {
        with_released(parent, Current::augment_subcommands_for_update)
    }

    fn has_subcommand(name: &str) -> bool {
        Current::has_subcommand(name) && NAMES.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

fn with_released(parent: clap::Command, add: fn(clap::Command) -> clap::Command) -> clap::Command {
    let all = add(clap::Command::new("mqadmin"));
    parent.subcommands(
        all.get_subcommands().filter(|command| Command::has_subcommand(command.get_name())),
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn exactly_the_released_commands_are_parsed() {
        assert_eq!(Args::command().get_subcommands().count(), NAMES.len());
        let args = Args::parse_from(["mqadmin", "checkMsgSendRT", "-t", "orders"]);
        assert!(matches!(Current::from(args.command), Current::CheckMsgSendRt(_)));
        assert!(Args::try_parse_from(["mqadmin", "retireBroker", "-b", "broker-a"]).is_err());
    }
}
