//! Every setting of the broker, with its type, default and help text.

use std::{path::PathBuf, time::Duration};

use gateway_core::{
    auth::{AuthConfig, keys as security},
    remoting::RemotingConfig,
    server_config::{self as shared, parse_bool},
    transport::TlsMode,
};
use proto::{
    Timestamp,
    remoting::delay::DelayLevels,
    units::{parse_duration, parse_size},
};
use raft::NodeId;
use raftmq_backup::{StoreUrl, parse_time};

use super::{
    Addresses, Flush, Peers, PerListener, Reads, RequestMode, RouteMode, Size, TracingFormat, parse,
};
use crate::monitoring::detail::Detail;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);
const YEAR: Duration = Duration::from_hours(8766);

gateway_core::declare_settings! {
    #![public_fields]

    /// The broker's settings. `validate.rs` checks ranges and the constraints between them.
    pub struct Config {
        cluster: String = "DefaultCluster".into(), "The cluster that this broker group belongs to.";
        broker_name: String = String::new(), "The broker group's name. Equal on all its replicas.";
        node_id: u64 = 0,
            "This replica's number within the broker group. 0: the data directory's; else that of the entry in\nraft_peers with this node's Raft address or advertised host; with join, a new one.";
        raft_peers: Peers = Peers::default(),
            "Initial voters, this node included: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT.\nOnce the broker group exists, its replicated membership is used instead.";
        join: Addresses = Addresses::default(),
            "Raft addresses of any members of an existing broker group: HOST:PORT,HOST:PORT. Replaces raft_peers\nfor a new replica, which waits to be added (mqadmin addLearner).";
        raft_listen: String = String::new(),
            "Address for Raft traffic. Empty: this node's in raft_peers. Required with join.";
        raft_advertise: String = String::new(),
            "The address of `raft_listen` as the peers reach it. Empty: as `raft_listen`. With raft_peers,\nit must be this node's entry there.";
        raft_secret_file: PathBuf = PathBuf::new(),
            "File with the secret that the broker group's replicas share.\nWithout it or auth.secret_file, only peers on the loopback interface are accepted.";
        dev: bool = false,
            "Run a single broker that needs no NameServer and creates topics on use.";
        listen: PerListener = PerListener(vec!["127.0.0.1:8081".into()]),
            "Address for clients: gRPC and remoting, plaintext and TLS. HOST:PORT,HOST:PORT for several\nnetworks; other nodes use the first.";
        advertise: PerListener = PerListener::default(),
            "The externally reachable address of each listener, in the same order. A client gets every\nnode's address for the listener that it connected to. Empty: as `listen`.";
        namesrv: Addresses = Addresses::default(),
            "NameServers to register with: HOST:PORT,HOST:PORT. Empty: none. A reload reads it again.";
        metrics: String = String::new(),
            "HTTP address for /metrics, /health, /ready and /status. Empty: off.";
        console: String = String::new(), raftmq_console::CONSOLE_KEY.doc;
        console_hosts: String = String::new(), raftmq_console::HOSTS_KEY.doc;
        data_dir: PathBuf = "./data".into(),
            "Directory of the log and the state. One process at a time can use it. If not set, ./data\nis used with --dev, or if it holds a broker's data.";
        flush: Flush = Flush::Sync,
            "sync: acknowledge once a quorum has fsynced the message.\nasync: once a quorum has written it; a power loss may lose acknowledged messages.";
        workers: usize = shared::default_workers(), shared::WORKERS_KEY.doc;
        auto_create_topics: bool = false,
            "Create an unknown topic when it is first used, for any message type.";
        auto_create_queues: u32 = 8, "Queues of a topic that is created on use.";
        #[serde(with = "humantime_serde")]
        max_delay: Duration = proto::limits::DELAY,
            "Maximum delay of a message; at most 10 years. Unless it is set, classic producers may ask for\n3 days, as in RocketMQ. It does not limit remoting.delay_levels.";
        metrics_detail: Detail = "full" => str::parse,
            "full: all series. compact: no histograms by topic. node: no series by topic or consumer group,\nexcept for evictions and repeated keys.";
    }
    route: RouteConfig {
        mode: RouteMode = RouteMode::AccessPoint, shared::ROUTE_MODE.doc;
    }
    admin: AdminConfig {
        secret_file: PathBuf = PathBuf::new(),
            "File with the operators' secret, required for administrative changes and backups.\nIt applies in addition to auth.mode.";
    }
    auth: AuthConfig;
    remoting: RemotingConfig;
    classic in remoting: ClassicConfig {
        leader_advertise: String = "" => |text| Ok(text.trim().to_owned()),
            "Routes give this address in place of remoting.advertise while this replica leads: a balancer's\nport that prefers this replica, and falls back to the others. It has the same form.";
        delay_levels: DelayLevels = DelayLevels::DEFAULT => str::parse,
            "The delay of each level, for classic producers and the retries of classic consumers. Units:\ns, m, h and d. Set it on every replica.";
        max_message_size: usize = "4MiB" => parse_size,
            "Maximum size of a classic producer's body as sent, or of all bodies of a batch. The log holds\nmessages of up to 15 MiB, if log.segment_size is above 16 MiB. Set it on every replica.";
        max_pull_messages: usize = "1024" => parse::pull_batch,
            "Maximum messages in the response to a classic pull; at most 1024.";
        default_request_mode: RequestMode = "PULL" => parse::request_mode,
            "PULL or POP: how classic push consumers with clientRebalance=false read, unless setConsumeMode chose. Set it on every replica.";
    }
    raft: RaftConfig {
        #[serde(with = "humantime_serde")]
        heartbeat_interval: Duration = Duration::from_millis(200),
            "Time between the leader's heartbeats.";
        #[serde(with = "humantime_serde")]
        election_timeout_min: Duration = Duration::from_millis(600),
            "How long a heartbeat may be overdue before an unresponsive leader is replaced.";
        #[serde(with = "humantime_serde")]
        election_timeout_max: Duration = Duration::from_millis(1000),
            "A leader that responds but sends no heartbeats is replaced within twice this time.";
        snapshot_rate: Size = Size::mib(50),
            "Bytes per second that a replica sends for snapshots and repairs.";
        scrub_rate: Size = Size::mib(8),
            "Bytes per second at which segments, snapshot and state are checked for corruption. 0: off.";
        #[serde(with = "humantime_serde")]
        scrub_interval: Duration = Duration::from_hours(24),
            "Time between the starts of two scrubs.";
        preferred_leader: bool = false,
            "Transfer leadership to this replica once it has caught up.";
        accept_any_peer: bool = "false" => parse_bool,
            "Accept peers on other machines without a secret. It needs auth.mode=off, and is then the default\nfor a broker.conf with dLegerPeers and no secret file.";
        auto_replace: bool = "false" => parse_bool,
            "A replica that starts with an empty data directory gets a new node id from the leader, and\nreplaces the member at its address. Set it on every replica.";
        standby: bool = "false" => parse_bool,
            "With `join` and an empty data directory: become a standby, in another region than the voters.\nIt implies auto_replace, and stays set after a promotion.";
        region_peers: Vec<String> = "" => parse::addresses,
            "With standby: the Raft addresses in this node's own region, as the members advertise them. If that\nregion is active, an empty node waits to be added as a learner, and does not become a standby.";
        balance_leaders: bool = "true" => parse_bool,
            "Transfer leadership to a replica whose machine leads at least two broker groups fewer. Set it\non every replica.";
    }
    // The retention time and the disk thresholds are RocketMQ's.
    log: LogConfig {
        segment_size: Size = Size::mib(256),
            "Size of a log segment; more than 8MiB. Fixed when the broker group is created.";
        #[serde(with = "humantime_serde")]
        retention_time: Duration = Duration::from_hours(72),
            "Retention time of topics without their own. Unread messages stay beyond it. 0s: forever.";
        #[serde(with = "humantime_serde")]
        dead_letter_retention_time: Duration = Duration::from_hours(7 * 24),
            "Retention time of dead letters. Those that were not consumed or redriven stay beyond it.";
        retention_bytes: Size = Size(0),
            "Maximum size of the log on each replica, in whole segments. Consumed messages are evicted,\nand then the topics with the largest backlogs are refused. 0: unlimited.";
        disk_high: u64 = 85,
            "Percent used of the disks of a majority above which consumed messages are evicted, and\nthen the topics with the largest backlogs are refused. 100: never.";
        disk_full: u64 = 90,
            "Percent used of the leader's disk, or of a majority's, from which all sends get\nTOO_MANY_REQUESTS. 100: only when writes fail.";
        disk_reserve: Size = Size::mib(16 << 10),
            "With this much free space, log.disk_high does not apply. For log.disk_full the amount is\nsmaller, in the ratio of their free percentages, so that eviction comes first.";
        retention_grace: Duration = "1m" => parse_duration,
            "Delay before a retention limit that was lowered deletes messages. Setting it back\nwithin this time loses nothing.";
        expire_unread: bool = "false" => parse_bool,
            "Messages expire and are evicted even if nobody has consumed them, as in RocketMQ.";
        retention_paused: bool = "false" => parse_bool,
            "No message expires by time or size, as for reading old messages after a restore. log.disk_high\nstill evicts. Set it on every replica.";
    }
    tls: TlsFiles {
        certificate_file: PathBuf = PathBuf::new(), shared::CERTIFICATE_HELP;
        key_file: PathBuf = PathBuf::new(), "PEM private key of the certificate.";
        ca_file: PathBuf = PathBuf::new(), security::TLS_CA_FILE.doc;
        mode: TlsMode = TlsMode::default(), security::TLS_MODE.doc;
    }
    limits: Limits {
        connections: usize = 10_000,
            "Client connections; at the limit, those that have begun no request are closed.";
        long_polls: usize = 100_000,
            "Waiting pulls, as many waiting receive calls, and as many forwarded ones; more get TOO_MANY_REQUESTS.";
        send_bytes: Size = Size::mib(64),
            "Bytes of sends that await their commit; more get TOO_MANY_REQUESTS. All requests in progress\nhold at most twice this.";
        receive_bytes: Size = Size::mib(256),
            "Bytes of responses, decompressed, until clients have read them; more get TOO_MANY_REQUESTS.";
        timers_per_second: u32 = 20_000,
            "Delayed messages that fire per second; the rest are late.";
        #[serde(with = "humantime_serde")]
        invisible_min: Duration = proto::limits::INVISIBLE_MIN,
            "Minimum invisible duration of a gRPC receive call; at most 1 minute.";
        clients: usize = 100_000, "Clients that can be registered with the leader.";
        rollout_grace: Duration = "5m" => parse_duration,
            "Time without a member after which a consumer group's filter is retired.\nThe messages that only it wants are then skipped.";
        idle_group_pattern: String = String::new(),
            "Consumer groups that are deleted after limits.idle_group_time without a member: names separated\nby commas, each of which may end in *. Empty: none.";
        idle_group_time: Duration = "7days" => parse_duration,
            "Time without a member after which a consumer group of limits.idle_group_pattern is deleted.";
    }
    guards: GuardConfig {
        reused_offsets: bool = "true" => parse_bool,
            "Send a consumer back whose offset is from before a topic's re-creation, a restore or a failover.\nfalse: it skips the new messages below that offset.";
        handovers: bool = "true" => parse_bool,
            "After a change of a topic's queues, hold new messages until the earlier ones are consumed.\nfalse: they can be delivered out of order.";
        rollouts: bool = "true" => parse_bool,
            "While the members of a consumer group have different filters, keep the messages that any of them\nwants. false: each member skips those that its own filter rejects.";
        lost_pulls: bool = "true" => parse_bool,
            "Force a rebalance on a Java 4 or Go consumer whose pulls were lost with a connection.\nfalse: it pauses for 30 s.";
        poison_messages: bool = "true" => parse_bool,
            "Redeliver in small batches the messages that repeatedly get no answer.\nfalse: one that crashes its consumer can make dead letters of its whole batch.";
    }
    // RocketMQ's defaults, except for `max_age`, which it does not have.
    transaction: TransactionConfig {
        #[serde(with = "humantime_serde")]
        timeout: Duration = Duration::from_secs(6),
            "Time until the first check of an open transaction. A message may set its own.";
        #[serde(with = "humantime_serde")]
        check_interval: Duration = Duration::from_secs(30),
            "Time between the checks of a transaction.";
        check_max: u32 = 15, "Checks of a transaction before it is parked for an administrator.";
        #[serde(with = "humantime_serde")]
        max_age: Duration = Duration::from_hours(72),
            "Age at which an open transaction is parked, checked or not.";
    }
    shutdown: ShutdownConfig {
        #[serde(with = "humantime_serde")]
        forward_for: Duration = Duration::from_millis(500),
            "On SIGTERM: time to keep forwarding requests after the leadership transfer.";
        #[serde(with = "humantime_serde")]
        finish_within: Duration = Duration::from_secs(3),
            "On SIGTERM: how long calls in progress may take.";
        #[serde(with = "humantime_serde")]
        route_refresh: Duration = Duration::ZERO,
            "On SIGTERM, without remoting.advertise: keep forwarding for classic clients until this long\nafter the node last led. 35s covers their route refresh, so that no send fails.";
    }
    tracing: TracingConfig {
        filter: String = "info,openraft=error".into(), shared::TRACING_FILTER.doc;
        format: TracingFormat = TracingFormat::Text, shared::TRACING_FORMAT.doc;
    }
    otlp: OtlpConfig {
        endpoint: String = String::new(), shared::OTLP_ENDPOINT.doc;
        #[serde(with = "humantime_serde")]
        interval: Duration = shared::OTLP_INTERVAL_DEFAULT, shared::OTLP_INTERVAL.doc;
    }
    fault: FaultConfig {
        hold: String = String::new(),
            "For tests of the broker itself, refused by release builds: a moment to hold still at.";
        disk: String = String::new(),
            "The same: a call to the log's disk that fails: read N, write N or sync N. With slow N,\nreads return N bytes a second.";
        bug: String = String::new(),
            "For tests of the fault suite, refused by release builds: a bug to have, B01.";
        level: u32 = 0,
            "For tests of upgrades, refused by release builds: the feature level that this build\npretends to understand. 0: its own.";
        wire: u32 = 0,
            "The same: the only wire version that this build pretends to speak. 0: its own.";
        time_shift: String = String::new(),
            "For tests of aging, refused by release builds: a file with the seconds to add to log time.\nSIGUSR1 reads it again.";
    }
    read: ReadConfig {
        mode: Reads = "replica" => parse::reads,
            "The replica that serves pulls and queries. replica: the one that is asked serves classic pulls,\nwith every acknowledged message; the leader serves the rest. leader: all reads, linearizably.\nfollower: the one that is asked serves all, and may lack the newest messages.";
    }
    rocketmq: RocketMqConfig {
        namesrv: Vec<String> = "" => parse::addresses,
            "The NameServers of a RocketMQ cluster that this broker group joins, for mqadmin moveTopic. List\nall of them, with commas or semicolons. Set it on every replica.";
        user: String = "" => |text| Ok(text.to_owned()),
            "If RocketMQ has ACLs: a user here whose keys are those of an admin there. The broker uses them\nonly to release the reads that an interrupted moveTopic rollback holds. Set it on every replica.";
    }
    backup: BackupConfig {
        url: Option<StoreUrl> = "" => |text| parse::optional(text, str::parse),
            "Turns on continuous backup to s3://BUCKET/PREFIX or file:///PATH. Credentials come from the\nAWS_* variables. Set it on every replica.";
        interval: Duration = "10s" => |text| parse::duration(text, SECOND..=60 * SECOND),
            "Maximum time between uploads of new log entries, from 1s to 1m.";
        snapshot_interval: Duration = "1h" => |text| parse::duration(text, SECOND..=DAY),
            "Time between uploads of the state, from 1s to 1day. A restore replays the log since the last one.";
        keep: Duration = "24h" => |text| parse::duration(text, SECOND..=30 * DAY),
            "How far back a restore can go, from 1s to 30days. The latest restore point is always kept.\nExpired objects of tier.url are deleted after this time, also without backup.url.";
    }
    tier: TierConfig {
        url: Option<StoreUrl> = "" => |text| parse::optional(text, str::parse),
            "Turns on tiered storage in s3://BUCKET/PREFIX or file:///PATH, which then holds the only copy of\nold messages. Credentials come from the AWS_* variables. Set it on every replica.";
        local_time: Duration = "6h" => |text| parse::duration(text, SECOND..=10 * YEAR),
            "With tier.url: how long messages stay on the replicas; at least 1s. Topics that are retained\nlonger are tiered.";
        upload_rate: u64 = "0" => parse::upload_rate,
            "With tier.url: bytes per second that the leader uploads, such as 20MiB; 0 is unlimited. Below the\nrate of sends, the disks fill.";
        cache_size: usize = "64MiB" => parse::cache_size,
            "With tier.url: memory for messages that were read from the store; at least 16MiB.";
        allow_missing: bool = "false" => parse_bool,
            "Accept a store at tier.url that lacks some or all of the objects; those count as damaged.\nRemove it afterwards.";
    }
    restore: RestoreConfig {
        from: Option<StoreUrl> = "" => |text| parse::optional(text, str::parse),
            "A broker group without data restores the backup at this URL as `broker restore` does, once all\nits nodes have started empty. Remove it afterwards.";
        from_tier: bool = "false" => parse_bool,
            "With restore.from: that URL is tier.url, and the topics are rebuilt from its objects alone.";
        until: Option<Timestamp> = "" => |text| parse::optional(text, parse_time),
            "With restore.from: the time to restore, such as 2026-01-02T10:00:00Z. Empty: the latest.";
        backup_id: Option<String> = "" => |text| parse::optional(text, |id| Ok(id.to_owned())),
            "With restore.from: the backup, if `mqadmin listBackups` shows several for this broker name.";
        allow_partial: bool = "false" => parse_bool,
            "With restore.from: if objects are missing or corrupt, restore as much as the others allow,\nand log the lost messages.";
        lost_nodes: Vec<NodeId> = "" => parse::node_ids,
            "With restore.from: the ids in raft_peers, separated by commas, of nodes that are not waited for.\nTheir data is given up.";
    }
}

/// Settings that can be changed while the broker runs, the same on all replicas of a group.
pub(super) const LIVE: &[&str] = &[
    "namesrv",
    "auto_create_topics",
    "auto_create_queues",
    "max_delay",
    "read.mode",
    "remoting.max_pull_messages",
    "log.retention_time",
    "log.dead_letter_retention_time",
    "log.retention_bytes",
    "log.retention_grace",
    "log.expire_unread",
    "limits.timers_per_second",
    "limits.invisible_min",
    "limits.rollout_grace",
    "limits.idle_group_pattern",
    "limits.idle_group_time",
    "guards.reused_offsets",
    "guards.handovers",
    "guards.rollouts",
    "guards.lost_pulls",
    "guards.poison_messages",
    "transaction.timeout",
    "transaction.check_interval",
    "transaction.check_max",
    "transaction.max_age",
    "tier.local_time",
    "tier.upload_rate",
];

/// Settings that are listed only when they differ from their defaults.
pub(super) const HIDDEN: &[&str] =
    &["fault.hold", "fault.disk", "fault.bug", "fault.level", "fault.wire", "fault.time_shift"];
