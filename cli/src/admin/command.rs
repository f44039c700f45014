//! The flags and subcommands of `mqadmin`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use jiff::tz::TimeZone;

use super::{
    backup,
    brokers::{broker_config, cluster, log_level, quotas, retire_broker, stats},
    command_line::completion,
    consumers::{
        clone_offsets, connections, consumer_group, consumer_status, dead_letters, forget_topic,
        handovers, in_flight, offsets, progress, rollouts,
    },
    local_cluster,
    messages::{
        by_id, consume_message, files, purge, query, resend, send_message, send_time, timers,
        transaction,
    },
    metadata::{export, import_metadata},
    migration::MoveTopic,
    replication::{balance, members, raft_status, replicas, snapshot},
    security::{acl, import_acl, init_security, users},
    specs, standby, tier,
    topics::{allocate, delete, extend, lite, reassign, route, topic, write_permission},
    ui::time,
};
use crate::security::SecurityArgs;

#[derive(Debug, Parser)]
#[command(name = "mqadmin", about = "Administers a RaftMQ cluster.")]
#[command(version = proto::build_info::version_text())]
pub(crate) struct Args {
    /// Addresses of any NameServers or brokers: HOST:PORT, separated by `;`.
    #[arg(
        short = 'n',
        long = "namesrvAddr",
        global = true,
        env = "NAMESRV_ADDR",
        default_value = "127.0.0.1:9876"
    )]
    pub(super) namesrv: String,

    /// File with the operators' secret, for brokers with admin.secret_file.
    #[arg(long = "secret-file", global = true, env = "RAFTMQ_SECRET_FILE", value_name = "FILE")]
    pub(super) secret_file: Option<PathBuf>,

    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub(super) json: bool,

    /// Takes addresses, credentials and TLS settings from this profile in
    /// ~/.config/raftmq/profiles.yaml, unless a flag or a variable gives them.
    #[arg(long, global = true, env = "RAFTMQ_PROFILE", value_name = "NAME", display_order = 99)]
    pub(super) profile: Option<String>,

    /// Time zone: local, UTC, +08:00 or Asia/Shanghai [default: UTC]
    #[arg(id = "timeZone", long = "timeZone", global = true, env = "RAFTMQ_TIME_ZONE")]
    #[arg(value_name = "ZONE", allow_hyphen_values = true, value_parser = time::parse_zone)]
    // After the flags of any command.
    #[arg(display_order = 100)]
    pub(super) time_zone: Option<TimeZone>,

    #[command(flatten)]
    pub(super) security: SecurityArgs,

    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
#[command(rename_all = "camelCase")]
pub(crate) enum Command {
    /// Creates or updates a topic. Omitted settings are unchanged.
    UpdateTopic(topic::Update),
    /// Deletes a topic with its messages.
    DeleteTopic(delete::DeleteTopic),
    /// Deletes a consumer group with its offsets.
    DeleteSubGroup(consumer_group::DeleteGroup),
    /// Sets the rate limit of a topic, a consumer group, a user or a client.
    UpdateQuota(quotas::UpdateQuota),
    /// Lists the quotas.
    QuotaList,
    /// Lists the topics.
    TopicList,
    /// Shows the minimum and maximum offset of each queue of a topic.
    TopicStatus(topic::Status),
    /// Changes a topic's read and write permission.
    UpdateTopicPerm(topic::UpdatePermission),
    /// Removes a broker's write permission; its topics stay writable on the other brokers.
    WipeWritePerm(write_permission::Wipe),
    /// Restores a broker's write permission.
    AddWritePerm(write_permission::Add),
    /// Shows a topic's route as clients get it: its queues and their brokers.
    TopicRoute(route::Route),
    /// Sends a test message.
    SendMessage(send_message::Send),
    /// Reads messages of a topic without consuming them.
    ConsumeMessage(consume_message::Consume),
    /// Lists the brokers, their replicas, leaders and builds, and differences between replicas.
    ClusterList(cluster::List),
    /// Creates or updates a consumer group. Omitted settings are unchanged.
    UpdateSubGroup(consumer_group::Update),
    /// Shows the settings of a consumer group.
    GetConsumerConfig(consumer_group::Settings),
    /// Shows the offsets and lag of consumer groups.
    ConsumerProgress(progress::Progress),
    /// Redrives a consumer group's dead letters to their original queues.
    DlqRedrive(dead_letters::Redrive),
    /// Resets a consumer group's offsets to a time or an offset.
    ResetOffsetByTime(offsets::Reset),
    /// Skips a consumer group's backlog.
    SkipAccumulatedMessage(offsets::Skip),
    /// Shows a message by its id or key, with its consumption status and its trace.
    #[command(visible_aliases = ["queryMsgByUniqueKey", "queryMsgTraceById"])]
    QueryMsgById(by_id::ById),
    /// Finds messages by key.
    QueryMsgByKey(query::ByKey),
    /// Shows the message at a queue offset, with its consumption status.
    QueryMsgByOffset(query::ByOffset),
    /// Lists the messages of a topic by time.
    #[command(visible_alias = "printMsgByQueue")]
    PrintMsg(query::Print),
    /// Lists a consumer group's connected consumers and their subscriptions.
    ConsumerConnection(connections::Consumers),
    /// Lists the connected producers.
    ProducerConnection(connections::Producers),
    /// Lists the pending delayed messages of a topic.
    TimerList(timers::List),
    /// Lists unresolved transactions.
    TxList(transaction::List),
    /// Commits or rolls back a transaction on behalf of its producer.
    TxResolve(transaction::Resolve),
    /// Transfers a broker's leadership to another replica.
    TransferLeader(cluster::Transfer),
    /// Balances the brokers' leaders across the machines.
    BalanceLeaders(balance::Balance),
    /// Shows the replication progress of a broker's replicas, and nodes waiting to join.
    RaftStatus(raft_status::Status),
    /// Adds a waiting node (broker --join) as a learner.
    AddLearner(members::AddLearner),
    /// Promotes a learner that has caught up to a voter.
    Promote(members::Promote),
    /// Demotes a voter to a learner.
    Demote(members::Demote),
    /// Permanently removes a node from its broker group.
    RemovePeer(members::Remove),
    /// Replaces a dead or retiring node with another.
    ReplacePeer(members::Replace),
    /// Changes the Raft address of a replica.
    UpdatePeer(members::Update),
    /// Transfers leadership away from a node and keeps it from leading, for maintenance.
    Drain(members::Drain),
    /// Compares the replicas of each broker group by state digests and segment checksums.
    VerifyReplicas(replicas::Verify),
    /// Backs up a running broker group into a directory.
    Backup(backup::Backup),
    /// Changes the log level of the nodes given with -n, at run time.
    ChangeLogLevel(log_level::Change),
    /// Shows the runtime statistics of brokers: rates, totals and log positions.
    BrokerStatus(stats::BrokerStatus),
    /// Shows the throughput and lag of each topic and consumer group.
    StatsAll(stats::StatsAll),
    /// Shows the lag of each consumer group on a broker.
    BrokerConsumeStats(stats::BrokerConsumeStats),
    /// Shows the settings of brokers, and where each value comes from.
    GetBrokerConfig(broker_config::Get),
    /// Changes a broker setting at run time, on all replicas.
    UpdateBrokerConfig(broker_config::Update),
    /// Shows the members of a consumer group, with their queues and in-flight messages.
    ConsumerStatus(consumer_status::Status),
    /// Lists in-flight messages: delivered and not acknowledged.
    PopInflight(in_flight::List),
    /// Lists the lite topics of a parent topic, with a consumer group's lag and subscribers.
    #[command(visible_aliases = ["getParentTopicInfo", "getLiteTopicInfo"])]
    ListLiteTopics(lite::List),
    /// Copies the offsets of one consumer group to another.
    CloneGroupOffset(clone_offsets::Clone),
    /// Creates a snapshot on each replica of a broker now.
    SnapshotNow(snapshot::SnapshotNow),
    /// Sends messages one at a time, and shows the latency of each.
    #[command(name = "checkMsgSendRT")]
    CheckMsgSendRt(send_time::Check),
    /// Shows how the queues of a topic would be allocated to pull consumers.
    #[command(name = "allocateMQ")]
    AllocateMq(allocate::Allocate),
    /// Lists the clusters that a topic is in.
    TopicClusterList(allocate::Clusters),
    /// Writes topics, consumer groups and quotas to a file.
    ExportMetadata(export::Export),
    /// Writes the settings of brokers as JSON.
    ExportConfigs(export::Configs),
    /// Creates the topics and consumer groups of a file from exportMetadata, RocketMQ's or ours.
    ImportMetadata(import_metadata::Import),
    /// Creates a user.
    CreateUser(users::Create),
    /// Changes a user's password, type or status.
    UpdateUser(users::Update),
    /// Deletes a user with its policies.
    DeleteUser(users::Delete),
    /// Shows a user, without its password.
    GetUser(users::Get),
    /// Lists the users.
    ListUser(users::List),
    /// Allows or denies actions, replacing the user's policies on the same resources.
    CreateAcl(acl::Put),
    /// The same as createAcl.
    UpdateAcl(acl::Put),
    /// Deletes a user's policies on some resources, or all of them.
    DeleteAcl(acl::Delete),
    /// Shows a user's policies.
    GetAcl(acl::Get),
    /// Lists the policies of all users.
    ListAcl(acl::List),
    /// Creates or replaces a user for each account of a plain_acl.yml (ACL 1.0).
    ImportAcl(import_acl::Import),
    /// Generates the cluster secret, the first user, a CA and certificates.
    InitSecurity(init_security::Init),
    /// Issues another certificate from the CA that initSecurity generated.
    IssueCertificate(init_security::Issue),
    /// Runs two NameServers and three brokers on this machine until Ctrl-C.
    LocalCluster(local_cluster::LocalCluster),
    /// Prints a shell completion script.
    Completion(completion::Completion),
    /// Closes a broker for sends, shows what it still holds, and removes its topics once they are
    /// drained.
    RetireBroker(retire_broker::Retire),
    /// Moves topics from a running RocketMQ cluster to this one, or back, without restarting a
    /// client.
    MoveTopic(MoveTopic),
    /// Shows the local and tiered size of each topic, the upload lag, and known problems.
    TierStatus(tier::status::Status),
    /// Reads the objects in tiered storage, and names each missing or corrupt one.
    VerifyTier(tier::verify::Verify),
    /// Lets consumers skip the unreadable messages of a missing or corrupt object.
    SkipTierObject(tier::recovery::Skip),
    /// Lets a restored broker group delete the tiered objects from before the restore.
    AdoptTierObjects(tier::recovery::Adopt),
    /// Prints topics, consumer groups, quotas and users as YAML, for apply.
    ExportSpec(specs::export::Export),
    /// Makes topics, consumer groups, quotas and users match YAML files, and prints the difference.
    Apply(specs::apply::Apply),
    /// Prints the messages of a topic or a dead-letter queue as JSON Lines.
    ExportMessages(files::export::Export),
    /// Loads a file from exportMessages, or plain lines, into a topic.
    ImportMessages(files::import::Import),
    /// Delivers stored messages again, to one consumer group.
    ResendMessage(resend::Resend),
    /// Deletes the messages of a topic up to a time.
    PurgeMessages(purge::Purge),
    /// Deletes the dead letters of a consumer group.
    DiscardDeadLetters(purge::Discard),
    /// Makes a consumer group forget a topic that it no longer reads, and give up its unread messages.
    ForgetTopic(forget_topic::Forget),
    /// Moves all writable queues of a topic to another broker, under load and in order.
    ReassignTopic(reassign::Reassign),
    /// Gives all topics, or some, queues on one more broker. Leaves out those with a known order.
    ExtendTopics(extend::Extend),
    /// Shows the queues that wait for earlier messages after a change of a topic's queues.
    HandoverStatus(handovers::Status),
    /// Lets a consumer group get the messages that a hand-over holds back, out of order.
    ReleaseHandover(handovers::Release),
    /// Lets an ordered consumer group skip the messages that wait for a member with another filter.
    ReleaseRollout(rollouts::Release),
    /// Shows the standbys in the second region, and what a failover to them would lose now.
    StandbyStatus(standby::status::Status),
    /// Fails over to the standbys of this NameServer's region. Loses what they lack.
    PromoteStandby(standby::promote::Promote),
    /// Calls off a failover: this NameServer's region goes on with its own data.
    ResumeRegion(standby::resume::Resume),
    /// Makes this NameServer's region active without a loss, and the other one the standby.
    SwitchToStandby(standby::switch::Switch),
    /// Writes the messages that a failover has left behind in this NameServer's region to files.
    ExportLostMessages(standby::lost::Export),
    /// Makes the replicas that a failover has left behind standbys. Discards their data.
    RejoinStandby(standby::rejoin::Rejoin),
    #[command(flatten)]
    StoredBackups(backup::stored::StoredBackups),
}
