//! The settings of RocketMQ's `broker.conf` and `rmq-proxy.json`, for who writes one of them here:
//! the error names ours. Tests hold that those exist and that `docs/migration.md` has all of them.

use Here::{Is, Not};

/// What a setting of RocketMQ's is here.
#[derive(Clone, Copy)]
enum Here {
    /// This one of ours.
    Is(&'static str),
    /// None, and why.
    Not(&'static str),
}

const ALWAYS_MAJORITY: &str = "a write is acknowledged once a majority has it";
const NO_CONTROLLER: &str = "replicas elect their leader; there is no controller";
const NO_USERS: &str = "there are no users; see admin.secret_file";
const ONE_STORE: &str = "there is one kind of store, and it needs no tuning";

const KEYS: &[(&str, Here)] = &[
    ("brokerClusterName", Is("cluster")),
    ("rocketMQClusterName", Is("cluster")),
    ("brokerName", Is("broker_name")),
    ("dLegerGroup", Is("broker_name")),
    ("brokerId", Is("node_id")),
    ("dLegerSelfId", Is("node_id")),
    ("dLegerPeers", Is("raft_peers")),
    ("namesrvAddr", Is("namesrv")),
    ("listenPort", Is("listen")),
    ("grpcServerPort", Is("listen")),
    ("brokerIP1", Is("advertise")),
    ("brokerIP2", Is("raft_advertise")),
    ("storePathRootDir", Is("data_dir")),
    ("storePathCommitLog", Is("data_dir")),
    ("mappedFileSizeCommitLog", Is("log.segment_size")),
    ("mappedFileSizeConsumeQueue", Not(ONE_STORE)),
    ("fileReservedTime", Is("log.retention_time")),
    ("deleteWhen", Not("expired data is deleted continuously")),
    ("diskMaxUsedSpaceRatio", Is("log.disk_high")),
    ("flushDiskType", Is("flush")),
    ("brokerRole", Not(ALWAYS_MAJORITY)),
    ("inSyncReplicas", Not(ALWAYS_MAJORITY)),
    ("minInSyncReplicas", Not(ALWAYS_MAJORITY)),
    ("enableControllerMode", Not(NO_CONTROLLER)),
    ("controllerAddr", Not(NO_CONTROLLER)),
    ("autoCreateTopicEnable", Is("auto_create_topics")),
    ("defaultTopicQueueNums", Is("auto_create_queues")),
    ("autoCreateSubscriptionGroup", Not("consumer groups are created on first use")),
    ("brokerPermission", Not("mqadmin wipeWritePerm closes a broker")),
    ("maxMessageSize", Not("the maximum message size is 4 MiB")),
    (
        "messageDelayLevel",
        Not("gRPC clients send the time itself; classic ones have the default levels"),
    ),
    ("timerMaxDelaySec", Is("max_delay")),
    ("timerWheelEnable", Not("delayed messages are always enabled")),
    ("timerPrecisionMs", Not("delayed messages have millisecond precision")),
    ("recallMessageEnable", Not("delayed messages can always be recalled")),
    ("transactionTimeOut", Is("transaction.timeout")),
    ("transactionCheckInterval", Is("transaction.check_interval")),
    ("transactionCheckMax", Is("transaction.check_max")),
    ("enablePropertyFilter", Not("SQL92 filters are always enabled")),
    ("slaveReadEnable", Is("read.mode")),
    ("longPollingEnable", Not("long polling is always enabled; see limits.long_polls")),
    ("flushConsumerOffsetInterval", Not("progress is replicated with each acknowledgement")),
    (
        "registerNameServerPeriod",
        Not("brokers register with NameServers on every change, and every 5 s"),
    ),
    ("sendMessageThreadPoolNums", Is("workers")),
    ("pullMessageThreadPoolNums", Is("workers")),
    ("waitTimeMillsInSendQueue", Is("limits.send_bytes")),
    ("osPageCacheBusyTimeOutMills", Is("limits.send_bytes")),
    ("transientStorePoolEnable", Not(ONE_STORE)),
    ("warmMapedFileEnable", Not(ONE_STORE)),
    ("storeType", Not(ONE_STORE)),
    ("metricsPromExporterPort", Is("metrics")),
    ("metricsExporterType", Is("otlp.endpoint")),
    ("metricsGrpcExporterTarget", Is("otlp.endpoint")),
    ("metricGrpcExporterIntervalInMills", Is("otlp.interval")),
    ("traceTopicEnable", Not("mqadmin queryMsgById traces any message")),
    ("useServerSideResetOffset", Not("progress is always kept by the brokers")),
    ("enableRetryTopicV2", Not("pop has no retry topics")),
    ("authenticationEnabled", Not(NO_USERS)),
    ("authorizationEnabled", Not(NO_USERS)),
    ("proxyMode", Not("every broker and every NameServer is a proxy")),
];

/// What to write instead of a setting of RocketMQ's.
pub(super) fn instead(key: &str) -> Option<String> {
    let (_, here) = KEYS.iter().find(|(known, _)| known.eq_ignore_ascii_case(key))?;
    Some(match here {
        Is(ours) => format!("here it is {ours}"),
        Not(why) => (*why).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys;

    #[test]
    fn who_knows_rocketmqs_settings_is_told_ours() {
        assert_eq!(instead("fileReservedTime").as_deref(), Some("here it is log.retention_time"));
        assert!(instead("brokerRole").unwrap().contains("majority"));
        assert_eq!(instead("listen"), None);
        for (theirs, here) in KEYS {
            if let Is(ours) = here {
                assert!(keys::KEYS.has(ours), "{theirs}: there is no {ours}");
            }
        }
    }

    #[test]
    fn the_page_on_migration_has_all_of_them() {
        let page = include_str!("../../../docs/migration.md");
        for (theirs, here) in KEYS {
            let name = format!("`{theirs}`");
            let rows: Vec<&str> = page.lines().filter(|line| line.contains(&name)).collect();
            assert!(!rows.is_empty(), "{theirs} is not in docs/migration.md");
            if let Is(ours) = here {
                let leaf = ours.rsplit('.').next().expect("a name");
                let says = rows.iter().any(|row| row.contains(leaf));
                assert!(says, "{theirs} is {ours}, but the page says: {rows:?}");
            }
        }
    }
}
