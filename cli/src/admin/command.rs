//! The released flags and subcommands of `mqadmin`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::{
    backup,
    brokers::{broker_config, cluster, log_level, quotas, stats},
    command_line::completion,
    consumers::{
        clone_offsets, connections, consumer_group, consumer_status, dead_letters, in_flight,
        offsets,
    },
    local_cluster,
    messages::{consume_message, query, send_message, send_time, timers, transaction},
    metadata::{export, import_metadata},
    replication::{balance, members, raft_status, replicas, snapshot},
    security::{acl, import_acl, init_security, users},
    topics::{allocate, lite, route, topic, write_permission},
};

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

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Creates or updates a topic. Omitted settings are unchanged.
    #[command(name = "updateTopic")]
    UpdateTopic(topic::Update),
    /// Deletes a topic with its messages.
    #[command(name = "deleteTopic")]
    DeleteTopic(topic::DeleteTopic),
    /// Deletes a consumer group with its offsets.
    #[command(name = "deleteSubGroup")]
    DeleteSubGroup(consumer_group::DeleteGroup),
    /// Sets the rate limit of a topic, a consumer group or a client.
    #[command(name = "updateQuota")]
    UpdateQuota(quotas::UpdateQuota),
    /// Lists the quotas.
    #[command(name = "quotaList")]
    QuotaList,
    /// Lists the topics.
    #[command(name = "topicList")]
    TopicList,
    /// Shows the minimum and maximum offset of each queue of a topic.
    #[command(name = "topicStatus")]
    TopicStatus(topic::Status),
    /// Changes a topic's read and write permission.
    #[command(name = "updateTopicPerm")]
    UpdateTopicPerm(topic::UpdatePermission),
    /// Removes a broker's write permission; its topics stay writable on the other brokers.
    #[command(name = "wipeWritePerm")]
    WipeWritePerm(write_permission::Wipe),
    /// Restores a broker's write permission.
    #[command(name = "addWritePerm")]
    AddWritePerm(write_permission::Add),
    /// Shows a topic's route as clients get it: its queues and their brokers.
    #[command(name = "topicRoute")]
    TopicRoute(route::Route),
    /// Sends a test message.
    #[command(name = "sendMessage")]
    SendMessage(send_message::Send),
    /// Reads messages of a topic without consuming them.
    #[command(name = "consumeMessage")]
    ConsumeMessage(consume_message::Consume),
    /// Lists the brokers, their replicas and leaders.
    #[command(name = "clusterList")]
    ClusterList(cluster::List),
    /// Creates or updates a consumer group. Omitted settings are unchanged.
    #[command(name = "updateSubGroup")]
    UpdateSubGroup(consumer_group::Update),
    /// Shows the settings of a consumer group.
    #[command(name = "getConsumerConfig")]
    GetConsumerConfig(consumer_group::Settings),
    /// Shows the offsets and lag of consumer groups.
    #[command(name = "consumerProgress")]
    ConsumerProgress(consumer_group::Progress),
    /// Redrives a consumer group's dead letters to their original queues.
    #[command(name = "dlqRedrive")]
    DlqRedrive(dead_letters::Redrive),
    /// Resets a consumer group's offsets to a time or an offset.
    #[command(name = "resetOffsetByTime")]
    ResetOffsetByTime(offsets::Reset),
    /// Skips a consumer group's backlog.
    #[command(name = "skipAccumulatedMessage")]
    SkipAccumulatedMessage(offsets::Skip),
    /// Shows a message by its id, with its consumption status.
    #[command(name = "queryMsgById", visible_aliases = ["queryMsgByUniqueKey", "queryMsgTraceById"])]
    QueryMsgById(query::ById),
    /// Finds messages by key.
    #[command(name = "queryMsgByKey")]
    QueryMsgByKey(query::ByKey),
    /// Shows the message at a queue offset, with its consumption status.
    #[command(name = "queryMsgByOffset")]
    QueryMsgByOffset(query::ByOffset),
    /// Lists the messages of a topic by time.
    #[command(name = "printMsg", visible_alias = "printMsgByQueue")]
    PrintMsg(query::Print),
    /// Lists a consumer group's connected consumers and their subscriptions.
    #[command(name = "consumerConnection")]
    ConsumerConnection(connections::Consumers),
    /// Lists the connected producers.
    #[command(name = "producerConnection")]
    ProducerConnection(connections::Producers),
    /// Lists the pending delayed messages of a topic.
    #[command(name = "timerList")]
    TimerList(timers::List),
    /// Lists unresolved transactions.
    #[command(name = "txList")]
    TxList(transaction::List),
    /// Commits or rolls back a transaction on behalf of its producer.
    #[command(name = "txResolve")]
    TxResolve(transaction::Resolve),
    /// Transfers a broker's leadership to another replica.
    #[command(name = "transferLeader")]
    TransferLeader(cluster::Transfer),
    /// Balances the brokers' leaders across the machines.
    #[command(name = "balanceLeaders")]
    BalanceLeaders(balance::Balance),
    /// Shows the replication progress of a broker's replicas, and nodes waiting to join.
    #[command(name = "raftStatus")]
    RaftStatus(raft_status::Status),
    /// Adds a waiting node (broker --join) as a learner.
    #[command(name = "addLearner")]
    AddLearner(members::AddLearner),
    /// Promotes a learner that has caught up to a voter.
    #[command(name = "promote")]
    Promote(members::Promote),
    /// Demotes a voter to a learner.
    #[command(name = "demote")]
    Demote(members::Demote),
    /// Permanently removes a node from its broker group.
    #[command(name = "removePeer")]
    RemovePeer(members::Remove),
    /// Replaces a dead or retiring node with another.
    #[command(name = "replacePeer")]
    ReplacePeer(members::Replace),
    /// Changes the Raft address of a replica.
    #[command(name = "updatePeer")]
    UpdatePeer(members::Update),
    /// Transfers leadership away from a node and keeps it from leading, for maintenance.
    #[command(name = "drain")]
    Drain(members::Drain),
    /// Compares the replicas of each broker group by state digests and segment checksums.
    #[command(name = "verifyReplicas")]
    VerifyReplicas(replicas::Verify),
    /// Backs up a running broker group into a directory.
    Backup(backup::Backup),
    /// Changes the log level of the nodes given with -n, at run time.
    #[command(name = "changeLogLevel")]
    ChangeLogLevel(log_level::Change),
    /// Shows the runtime statistics of brokers: rates, totals and log positions.
    #[command(name = "brokerStatus")]
    BrokerStatus(stats::BrokerStatus),
    /// Shows the throughput and lag of each topic and consumer group.
    #[command(name = "statsAll")]
    StatsAll(stats::StatsAll),
    /// Shows the lag of each consumer group on a broker.
    #[command(name = "brokerConsumeStats")]
    BrokerConsumeStats(stats::BrokerConsumeStats),
    /// Shows the settings of brokers, and where each value comes from.
    #[command(name = "getBrokerConfig")]
    GetBrokerConfig(broker_config::Get),
    /// Changes a broker setting at run time, on all replicas.
    #[command(name = "updateBrokerConfig")]
    UpdateBrokerConfig(broker_config::Update),
    /// Shows the members of a consumer group, with their queues and in-flight messages.
    #[command(name = "consumerStatus")]
    ConsumerStatus(consumer_status::Status),
    /// Lists in-flight messages: delivered and not acknowledged.
    #[command(name = "popInflight")]
    PopInflight(in_flight::List),
    /// Lists the lite topics of a parent topic, with a consumer group's lag and subscribers.
    #[command(name = "listLiteTopics", visible_aliases = ["getParentTopicInfo", "getLiteTopicInfo"])]
    ListLiteTopics(lite::List),
    /// Copies the offsets of one consumer group to another.
    #[command(name = "cloneGroupOffset")]
    CloneGroupOffset(clone_offsets::Clone),
    /// Creates a snapshot on each replica of a broker now.
    #[command(name = "snapshotNow")]
    SnapshotNow(snapshot::SnapshotNow),
    /// Sends messages one at a time, and shows the latency of each.
    #[command(name = "checkMsgSendRT")]
    CheckMsgSendRt(send_time::Check),
    /// Shows how the queues of a topic would be allocated to pull consumers.
    #[command(name = "allocateMQ")]
    AllocateMq(allocate::Allocate),
    /// Lists the clusters that a topic is in.
    #[command(name = "topicClusterList")]
    TopicClusterList(allocate::Clusters),
    /// Writes topics, consumer groups and quotas to a file.
    #[command(name = "exportMetadata")]
    ExportMetadata(export::Export),
    /// Writes the settings of brokers as JSON.
    #[command(name = "exportConfigs")]
    ExportConfigs(export::Configs),
    /// Creates the topics and consumer groups of a file from exportMetadata, RocketMQ's or ours.
    #[command(name = "importMetadata")]
    ImportMetadata(import_metadata::Import),
    /// Creates a user.
    #[command(name = "createUser")]
    CreateUser(users::Create),
    /// Changes a user's password, type or status.
    #[command(name = "updateUser")]
    UpdateUser(users::Update),
    /// Deletes a user with its policies.
    #[command(name = "deleteUser")]
    DeleteUser(users::Delete),
    /// Shows a user, without its password.
    #[command(name = "getUser")]
    GetUser(users::Get),
    /// Lists the users.
    #[command(name = "listUser")]
    ListUser(users::List),
    /// Allows or denies actions, replacing the user's policies on the same resources.
    #[command(name = "createAcl")]
    CreateAcl(acl::Put),
    /// The same as createAcl.
    #[command(name = "updateAcl")]
    UpdateAcl(acl::Put),
    /// Deletes a user's policies on some resources, or all of them.
    #[command(name = "deleteAcl")]
    DeleteAcl(acl::Delete),
    /// Shows a user's policies.
    #[command(name = "getAcl")]
    GetAcl(acl::Get),
    /// Lists the policies of all users.
    #[command(name = "listAcl")]
    ListAcl(acl::List),
    /// Creates or replaces a user for each account of a plain_acl.yml (ACL 1.0).
    #[command(name = "importAcl")]
    ImportAcl(import_acl::Import),
    /// Generates the cluster secret, the first user, a CA and certificates.
    #[command(name = "initSecurity")]
    InitSecurity(init_security::Init),
    /// Issues another certificate from the CA that initSecurity generated.
    #[command(name = "issueCertificate")]
    IssueCertificate(init_security::Issue),
    /// Runs two NameServers and three brokers on this machine until Ctrl-C.
    #[command(name = "localCluster")]
    LocalCluster(local_cluster::LocalCluster),
    /// Prints a shell completion script.
    Completion(completion::Completion),
}
