//! Maps the keys of RocketMQ's `broker.conf` and `rmq-proxy.json` to ours, for the error that a
//! user gets for one of them. Tests check that our keys exist and that `docs/migration/settings.md`
//! lists them all.

use Equivalent::{Absent, Key};

/// Our equivalent of a RocketMQ setting.
#[derive(Clone, Copy)]
enum Equivalent {
    /// The key of our setting.
    Key(&'static str),
    /// There is none, for this reason.
    Absent(&'static str),
}

const ALWAYS_MAJORITY: &str = "a write is acknowledged once a majority has it";
const NO_CONTROLLER: &str = "replicas elect their leader; there is no controller";
const ONE_STORE: &str = "there is one kind of store, and it needs no tuning";

const KEYS: &[(&str, Equivalent)] = &[
    ("brokerClusterName", Key("cluster")),
    ("rocketMQClusterName", Key("cluster")),
    ("brokerName", Key("broker_name")),
    ("dLegerGroup", Key("broker_name")),
    ("brokerId", Key("node_id")),
    ("dLegerSelfId", Key("node_id")),
    ("dLegerPeers", Key("raft_peers")),
    ("namesrvAddr", Key("namesrv")),
    ("listenPort", Key("listen")),
    ("grpcServerPort", Key("listen")),
    ("brokerIP1", Key("advertise")),
    ("brokerIP2", Key("raft_advertise")),
    ("storePathRootDir", Key("data_dir")),
    ("storePathCommitLog", Key("data_dir")),
    ("mappedFileSizeCommitLog", Key("log.segment_size")),
    ("mappedFileSizeConsumeQueue", Absent(ONE_STORE)),
    ("fileReservedTime", Key("log.retention_time")),
    ("deleteWhen", Absent("expired data is deleted continuously")),
    ("diskMaxUsedSpaceRatio", Key("log.disk_high")),
    ("flushDiskType", Key("flush")),
    ("brokerRole", Absent(ALWAYS_MAJORITY)),
    ("inSyncReplicas", Absent(ALWAYS_MAJORITY)),
    ("minInSyncReplicas", Absent(ALWAYS_MAJORITY)),
    ("enableControllerMode", Absent(NO_CONTROLLER)),
    ("controllerAddr", Absent(NO_CONTROLLER)),
    ("maxTransferCountOnMessageInMemory", Key("remoting.max_pull_messages")),
    ("autoCreateTopicEnable", Key("auto_create_topics")),
    ("defaultTopicQueueNums", Key("auto_create_queues")),
    ("autoCreateSubscriptionGroup", Absent("consumer groups are created on first use")),
    ("brokerPermission", Absent("mqadmin wipeWritePerm closes a broker")),
    ("maxMessageSize", Key("remoting.max_message_size")),
    ("messageDelayLevel", Key("remoting.delay_levels")),
    ("timerMaxDelaySec", Key("max_delay")),
    ("timerWheelEnable", Absent("delayed messages are always enabled")),
    ("timerPrecisionMs", Absent("delayed messages have millisecond precision")),
    ("recallMessageEnable", Absent("delayed messages can always be recalled")),
    ("transactionTimeOut", Key("transaction.timeout")),
    ("transactionCheckInterval", Key("transaction.check_interval")),
    ("transactionCheckMax", Key("transaction.check_max")),
    ("enablePropertyFilter", Absent("SQL92 filters are always enabled")),
    ("slaveReadEnable", Key("read.mode")),
    ("longPollingEnable", Absent("long polling is always enabled; see limits.long_polls")),
    ("flushConsumerOffsetInterval", Absent("progress is replicated with each acknowledgement")),
    (
        "registerNameServerPeriod",
        Absent("brokers register with NameServers on every change, and every 5 s"),
    ),
    ("sendMessageThreadPoolNums", Key("workers")),
    ("pullMessageThreadPoolNums", Key("workers")),
    ("waitTimeMillsInSendQueue", Key("limits.send_bytes")),
    ("osPageCacheBusyTimeOutMills", Key("limits.send_bytes")),
    ("transientStorePoolEnable", Absent(ONE_STORE)),
    ("warmMapedFileEnable", Absent(ONE_STORE)),
    ("storeType", Absent(ONE_STORE)),
    ("metricsPromExporterPort", Key("metrics")),
    ("metricsExporterType", Key("otlp.endpoint")),
    ("metricsGrpcExporterTarget", Key("otlp.endpoint")),
    ("metricGrpcExporterIntervalInMills", Key("otlp.interval")),
    ("traceTopicEnable", Absent("mqadmin updateTopic --trace turns tracing on for a topic")),
    ("useServerSideResetOffset", Absent("progress is always kept by the brokers")),
    ("enableRetryTopicV2", Absent("pop has no retry topics")),
    ("authenticationEnabled", Key("auth.mode")),
    ("authorizationEnabled", Key("auth.mode")),
    ("proxyMode", Absent("every broker and every NameServer is a proxy")),
];

/// The advice for a RocketMQ key; `None` if it is not one.
pub(super) fn instead(key: &str) -> Option<String> {
    let (_, equivalent) = KEYS.iter().find(|(known, _)| known.eq_ignore_ascii_case(key))?;
    Some(match equivalent {
        Key(ours) => format!("here it is {ours}"),
        Absent(why) => (*why).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use gateway_core::server_config::ServerConfig;

    use super::*;
    use crate::settings::Config;

    #[test]
    fn who_knows_rocketmqs_settings_is_told_ours() {
        assert_eq!(instead("fileReservedTime").as_deref(), Some("here it is log.retention_time"));
        assert!(instead("brokerRole").unwrap().contains("majority"));
        assert_eq!(instead("listen"), None);
        for (theirs, equivalent) in KEYS {
            if let Key(ours) = equivalent {
                assert!(Config::keys().has(ours), "{theirs}: there is no {ours}");
            }
        }
    }

    #[test]
    fn the_page_on_migration_has_all_of_them() {
        let page = include_str!("../../../../docs/migration/settings.md");
        for (theirs, equivalent) in KEYS {
            let name = format!("`{theirs}`");
            let rows: Vec<&str> = page.lines().filter(|line| line.contains(&name)).collect();
            assert!(!rows.is_empty(), "{theirs} is not in docs/migration/settings.md");
            if let Key(ours) = equivalent {
                let leaf = ours.rsplit('.').next().expect("a name");
                let says = rows.iter().any(|row| row.contains(leaf));
                assert!(says, "{theirs} is {ours}, but the page says: {rows:?}");
            }
        }
    }
}
