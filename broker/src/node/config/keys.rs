//! The keys of all settings, with their help texts.

use std::{sync::LazyLock, time::Duration};

use gateway::{
    auth::keys as security,
    layers::{Key, key},
    remoting::RemotingConfig,
    server_config::{self as shared, AnySetting, Schema, Setting},
};
use proto::{address::check_address, remoting::delay::DelayLevels};

use super::backup;
use crate::node::metrics::detail::Detail;

/// All settings.
pub(super) static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::new(FIELDS, SETTINGS));

/// The settings of this server alone that are not fields of `Config`. New ones go here.
const SETTINGS: &[&dyn AnySetting] = &[
    &AUTO_REPLACE,
    &BALANCE_LEADERS,
    &DELAY_LEVELS,
    &MAX_MESSAGE_SIZE,
    &MAX_PULL_MESSAGES,
    &METRICS_DETAIL,
    &POPS_BY_DEFAULT,
    &super::read_mode::READ_MODE,
    &RETENTION_GRACE,
    &RETENTION_PAUSED,
    &ROCKETMQ_NAMESRV,
    &ROCKETMQ_USER,
    &backup::URL,
    &backup::INTERVAL,
    &backup::SNAPSHOT_INTERVAL,
    &backup::KEEP,
    &backup::RESTORE_FROM,
    &backup::RESTORE_UNTIL,
    &backup::RESTORE_BACKUP_ID,
    &backup::RESTORE_ALLOW_PARTIAL,
    &backup::RESTORE_LOST_NODES,
    #[cfg(test)]
    &TEST_SETTING,
];

pub(super) const AUTO_REPLACE: Setting<bool> = Setting::new(
    "raft.auto_replace",
    "false",
    "A replica that starts with an empty data directory gets a new node id from the leader, and\nreplaces the member at its address. Set it on every replica.",
    |text| text.parse().map_err(|_| "expected true or false".to_owned()),
);

pub(crate) const RETENTION_GRACE: Setting<Duration> = Setting::new(
    "log.retention_grace",
    "1m",
    "Delay before a retention limit that was lowered at run time deletes messages. Setting it back\nwithin this time loses nothing.",
    proto::units::parse_duration,
);

pub(super) const RETENTION_PAUSED: Setting<bool> = Setting::new(
    "log.retention_paused",
    "false",
    "No message expires by time or size, as for reading old messages after a restore. log.disk_high\nstill evicts. Set it on every replica.",
    |text| text.parse().map_err(|_| "expected true or false".to_owned()),
);

pub(super) const BALANCE_LEADERS: Setting<bool> = Setting::new(
    "raft.balance_leaders",
    "true",
    "Transfer leadership to a replica whose machine leads at least two broker groups fewer. Set it\non every replica.",
    |text| text.parse().map_err(|_| "expected true or false".to_owned()),
);

pub(crate) const DELAY_LEVELS: Setting<DelayLevels> = Setting::new(
    "remoting.delay_levels",
    DelayLevels::DEFAULT,
    "The delay of each level, for classic producers and the retries of classic consumers. Units:\ns, m, h and d. Set it on every replica.",
    str::parse,
);

pub(crate) const MAX_MESSAGE_SIZE: Setting<usize> = Setting::new(
    "remoting.max_message_size",
    "4MiB",
    "Maximum size of a classic producer's body as sent, or of all bodies of a batch. The log holds\nmessages of up to 15 MiB, if log.segment_size is above 16 MiB. Set it on every replica.",
    proto::units::parse_size,
);

pub(crate) const POPS_BY_DEFAULT: Setting<bool> = Setting::new(
    "remoting.default_request_mode",
    "PULL",
    "PULL or POP: how classic push consumers with clientRebalance=false read, unless setConsumeMode chose. Set it on every replica.",
    |text| match text.to_ascii_uppercase().as_str() {
        "PULL" => Ok(false),
        "POP" => Ok(true),
        _ => Err("expected PULL or POP".to_owned()),
    },
);

pub(crate) const MAX_PULL_MESSAGES: Setting<usize> = Setting::new(
    "remoting.max_pull_messages",
    "32",
    "Maximum messages in the response to a classic pull; at most 1024. Set it on every replica.",
    |text| {
        let count = text.parse().ok().filter(|it| (1..=proto::limits::PULL_BATCH).contains(it));
        count.ok_or_else(|| format!("expected 1 to {}", proto::limits::PULL_BATCH))
    },
);

pub(crate) const METRICS_DETAIL: Setting<Detail> = Setting::new(
    "metrics_detail",
    "full",
    "full: all series. compact: no histograms by topic. node: no series by topic or consumer group,\nexcept for evictions.",
    str::parse,
);

pub(crate) const ROCKETMQ_NAMESRV: Setting<Vec<String>> = Setting::new(
    "rocketmq.namesrv",
    "",
    "The NameServers of a RocketMQ cluster that this broker group joins, for mqadmin moveTopic. List\nall of them, with commas or semicolons. Set it on every replica.",
    |text| {
        let addresses = text.split([',', ';']).map(str::trim).filter(|it| !it.is_empty());
        addresses.map(|address| check_address(address).map(|()| address.to_owned())).collect()
    },
);

pub(crate) const ROCKETMQ_USER: Setting<String> = Setting::new(
    "rocketmq.user",
    "",
    "If RocketMQ has ACLs: a user here whose keys are those of an admin there. The broker uses them\nonly to release the reads that an interrupted moveTopic rollback holds. Set it on every replica.",
    |text| Ok(text.to_owned()),
);

#[cfg(test)]
pub(super) const TEST_SETTING: Setting<u64> =
    Setting::new("limits.test", "4KiB", "For tests.", proto::units::parse_size);

/// The keys of the fields of `Config`, in print order: plain keys first, then tables.
const FIELDS: &[&[Key]] = &[
    &[
        key("cluster", "The cluster that this broker group belongs to."),
        key("broker_name", "The broker group's name. Equal on all its replicas."),
        key(
            "node_id",
            "This replica's number within the broker group. 0: the data directory's; else that of the entry in\nraft_peers with this node's Raft address or advertised host; with join, a new one.",
        ),
        key(
            "raft_peers",
            "Initial voters, this node included: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT.\nOnce the broker group exists, its replicated membership is used instead.",
        ),
        key(
            "join",
            "Raft addresses of any members of an existing broker group: HOST:PORT,HOST:PORT. Replaces raft_peers\nfor a new replica, which waits to be added (mqadmin addLearner).",
        ),
        key(
            "raft_listen",
            "Address for Raft traffic. Empty: this node's in raft_peers. Required with join.",
        ),
        key(
            "raft_advertise",
            "The address of `raft_listen` as the peers reach it. Empty: as `raft_listen`. With raft_peers,\nit must be this node's entry there.",
        ),
        key(
            "raft_secret_file",
            "File with the secret that the broker group's replicas share.\nWithout one, and with auth.mode off, only peers on the loopback interface are accepted.",
        ),
        key("dev", "Run a single broker that needs no NameServer and creates topics on use."),
        key(
            "listen",
            "Address for clients: gRPC and remoting, plaintext and TLS. HOST:PORT,HOST:PORT for several\nnetworks; other nodes use the first.",
        ),
        key(
            "advertise",
            "The externally reachable address of each listener, in the same order. A client gets every\nnode's address for the listener that it connected to. Empty: as `listen`.",
        ),
        key("namesrv", "NameServers to register with: HOST:PORT,HOST:PORT. Empty: none."),
        key("metrics", "HTTP address for /metrics, /health, /ready and /status. Empty: off."),
        raftmq_console::CONSOLE_KEY,
        raftmq_console::HOSTS_KEY,
        key(
            "data_dir",
            "Directory of the log and the state. One process at a time can use it. If not set, ./data\nis used with --dev, or if it holds a broker's data.",
        ),
        key(
            "flush",
            "sync: acknowledge once a quorum has fsynced the message.\nasync: once a quorum has written it; a power loss may lose acknowledged messages.",
        ),
        shared::WORKERS_KEY,
        key(
            "auto_create_topics",
            "Create an unknown topic when it is first used, for any message type.",
        ),
        key("auto_create_queues", "Queues of a topic that is created on use."),
        key(
            "max_delay",
            "Maximum delay of a message; at most 10 years. Unless it is set, classic producers may ask for\n3 days, as in RocketMQ. It does not limit remoting.delay_levels.",
        ),
    ],
    shared::ROUTE_KEYS,
    &[key(
        "admin.secret_file",
        "File with the operators' secret, required for administrative changes and backups.\nIt applies in addition to auth.mode.",
    )],
    security::AUTH_KEYS,
    RemotingConfig::KEYS,
    &[
        key("raft.heartbeat_interval", "Time between the leader's heartbeats."),
        key(
            "raft.election_timeout_min",
            "How long a heartbeat may be overdue before an unresponsive leader is replaced.",
        ),
        key(
            "raft.election_timeout_max",
            "A leader that responds but sends no heartbeats is replaced within twice this time.",
        ),
        key(
            "raft.snapshot_rate",
            "Bytes per second that a replica sends for snapshots and repairs.",
        ),
        key(
            "raft.scrub_rate",
            "Bytes per second at which segments, snapshot and state are checked for corruption. 0: off.",
        ),
        key("raft.scrub_interval", "Time between the starts of two scrubs."),
        key("raft.preferred_leader", "Transfer leadership to this replica once it has caught up."),
        key("log.segment_size", "Size of a log segment. Fixed when the broker group is created."),
        key("log.retention_time", "Retention time of topics without their own. 0s: forever."),
        key("log.dead_letter_retention_time", "Retention time of dead letters."),
        key(
            "log.retention_bytes",
            "Maximum size of the log on each replica, in whole segments; the oldest messages are evicted.\n0: unlimited.",
        ),
        key(
            "log.disk_high",
            "Percent used of the disks of a majority above which the oldest messages are evicted.\n100: never.",
        ),
        key(
            "log.disk_full",
            "Percent used of the leader's disk, or of a majority's, from which sends get\nTOO_MANY_REQUESTS. 100: only when writes fail.",
        ),
        key(
            "log.disk_reserve",
            "With this much free space, log.disk_high does not apply. For log.disk_full the amount is\nsmaller, in the ratio of their free percentages, so that eviction comes first.",
        ),
        key("tls.certificate_file", shared::CERTIFICATE_HELP),
        key("tls.key_file", "PEM private key of the certificate."),
        security::TLS_CA_FILE,
        security::TLS_MODE,
        key(
            "limits.connections",
            "Client connections; at the limit, those that have begun no request are closed.",
        ),
        key(
            "limits.long_polls",
            "Waiting pulls, as many waiting receive calls, and as many forwarded ones; more get TOO_MANY_REQUESTS.",
        ),
        key(
            "limits.send_bytes",
            "Bytes of sends that await their commit; more get TOO_MANY_REQUESTS. All requests in progress\nhold at most twice this.",
        ),
        key(
            "limits.receive_bytes",
            "Bytes of responses, decompressed, until clients have read them; more get TOO_MANY_REQUESTS.",
        ),
        key(
            "limits.timers_per_second",
            "Delayed messages that fire per second; the rest are late.",
        ),
        key(
            "limits.invisible_min",
            "Minimum invisible duration of a gRPC receive call; at most 1 minute.",
        ),
        key("limits.clients", "Clients that can be registered with the leader."),
        key(
            "transaction.timeout",
            "Time until the first check of an open transaction. A message may set its own.",
        ),
        key("transaction.check_interval", "Time between the checks of a transaction."),
        key(
            "transaction.check_max",
            "Checks of a transaction before it is parked for an administrator.",
        ),
        key("transaction.max_age", "Age at which an open transaction is parked, checked or not."),
        key(
            "shutdown.forward_for",
            "On SIGTERM: time to keep forwarding requests after the leadership transfer.",
        ),
        key("shutdown.finish_within", "On SIGTERM: how long calls in progress may take."),
    ],
    shared::TRACING_KEYS,
    shared::OTLP_KEYS,
    &[
        key(
            "fault.hold",
            "For tests of the broker itself, refused by release builds: a moment to hold still at.",
        ),
        key(
            "fault.disk",
            "The same: a call to the log's disk that fails: read N, write N or sync N. With slow N,\nreads return N bytes a second.",
        ),
        key(
            "fault.bug",
            "For tests of the fault suite, refused by release builds: a bug to have, B01.",
        ),
        key(
            "fault.level",
            "For tests of upgrades, refused by release builds: the feature level that this build\npretends to understand. 0: its own.",
        ),
        key(
            "fault.wire",
            "The same: the only wire version that this build pretends to speak. 0: its own.",
        ),
    ],
];

/// Settings that can be changed while the broker runs, the same on all replicas of a group.
pub(super) const LIVE: &[&str] = &[
    "auto_create_topics",
    "auto_create_queues",
    "max_delay",
    "read.mode",
    "log.retention_time",
    "log.dead_letter_retention_time",
    "log.retention_bytes",
    "log.retention_grace",
    "limits.timers_per_second",
    "limits.invisible_min",
    "transaction.timeout",
    "transaction.check_interval",
    "transaction.check_max",
    "transaction.max_age",
    #[cfg(test)]
    "limits.test",
];

/// Settings that are listed only when they differ from their defaults.
pub(super) const HIDDEN: &[&str] =
    &["fault.hold", "fault.disk", "fault.bug", "fault.level", "fault.wire"];
