//! The keys of RocketMQ's `broker.conf`.

use super::{
    shared::SHARED,
    table::{
        Dialect, Fixed, Mapping,
        Unit::{Bytes, List, Number, Switch, Text, Time},
        Value::Of,
        derived, fixed, mapped,
    },
};

/// The keys of `broker.conf`, which are also those of `getBrokerConfig` and `updateBrokerConfig`.
pub const BROKER: Dialect =
    Dialect { mapped: MAPPED, fixed: &[SENDING, CONSUMING, OPERATING, SHARED] };

const MAPPED: &[Mapping] = &[
    mapped("brokerClusterName", "cluster", Text),
    mapped("brokerName", "broker_name", Text),
    mapped("namesrvAddr", "namesrv", List),
    mapped("storePathRootDir", "data_dir", Text),
    mapped("fileReservedTime", "log.retention_time", Time("h")),
    mapped("mappedFileSizeCommitLog", "log.segment_size", Bytes),
    mapped("diskSpaceWarningLevelRatio", "log.disk_full", Number),
    mapped("autoCreateTopicEnable", "auto_create_topics", Switch("true", "false")),
    mapped("defaultTopicQueueNums", "auto_create_queues", Number),
    mapped("maxMessageSize", "remoting.max_message_size", Bytes),
    mapped("messageDelayLevel", "remoting.delay_levels", Text),
    mapped("maxTransferCountOnMessageInMemory", "remoting.max_pull_messages", Number),
    mapped("defaultMessageRequestMode", "remoting.default_request_mode", Text),
    mapped("timerMaxDelaySec", "max_delay", Time("s")),
    mapped("transactionTimeOut", "transaction.timeout", Time("ms")),
    mapped("transactionCheckInterval", "transaction.check_interval", Time("ms")),
    mapped("transactionCheckMax", "transaction.check_max", Number),
    mapped("slaveReadEnable", "read.mode", Switch("follower", "leader")),
];

const NO_LMQ: &str =
    "sends with INNER_MULTI_DISPATCH are refused; lite topics work without this key";
const TIMERS_RUN: &str = "delayed messages are accepted, and delivered when they are due";
const ONE_DIRECTORY: &str = "the log is stored under storePathRootDir";
const NAMESRV_LIST: &str = "the broker registers only with the NameServers in namesrvAddr";

const SENDING: &[Fixed] = &[
    fixed(
        "brokerPermission",
        "6",
        "the broker is readable and writable; use mqadmin wipeWritePerm or updateTopicPerm",
    ),
    fixed("startAcceptSendRequestTimeStamp", "0", "sends are accepted from the start"),
    fixed("rejectTransactionMessage", "false", "transactional messages are accepted"),
    fixed("enableRegisterProducer", "true", "producers are registered, and get transaction checks"),
    fixed("timerWheelEnable", "true", TIMERS_RUN),
    fixed("timerStopEnqueue", "false", TIMERS_RUN),
    fixed("timerStopDequeue", "false", TIMERS_RUN),
    fixed(
        "timerCongestNumEachSlot",
        "2147483647",
        "any number of messages may be due at once; limits.timers_per_second spreads their delivery",
    ),
    fixed("recallMessageEnable", "true", "delayed messages can be recalled"),
    fixed("enableMixedMessageType", "true", "topics of type MIXED can be created"),
    fixed(
        "validateSystemTopicWhenUpdateTopic",
        "true",
        "topics with RocketMQ's reserved names cannot be created",
    ),
    fixed("enableCompaction", "false", "topics with cleanup.policy=COMPACTION are refused"),
    fixed("enableLmq", "false", NO_LMQ),
    fixed("enableMultiDispatch", "false", NO_LMQ),
    fixed(
        "enableLmqQuota",
        "false",
        "the attribute lite.topic.quota limits the lite topics of each parent",
    ),
    fixed("storeReplyMessageEnable", "false", "replies reach the requester, but are not stored"),
    derived(
        "traceTopicEnable",
        Of("auto_create_topics"),
        "traces are stored if the topic RMQ_TRACE_TOPIC exists; mqadmin updateTopic creates it, and so does auto_create_topics",
    ),
    fixed(
        "msgTraceTopicName",
        "RMQ_SYS_TRACE_TOPIC",
        "this topic is not created at the start; create it with mqadmin updateTopic",
    ),
    fixed("traceOn", "true", "clients that enable tracing write traces"),
    fixed("regionId", "DefaultRegion", "messages and traces have the region DefaultRegion"),
];

const CONSUMING: &[Fixed] = &[
    fixed("autoCreateSubscriptionGroup", "true", "consumer groups are created on first use"),
    fixed("enablePropertyFilter", "true", "SQL92 filters are accepted"),
    fixed("longPollingEnable", "true", "a pull waits for as long as its client asks"),
    fixed(
        "notifyConsumerIdsChangedEnable",
        "true",
        "consumers are told to rebalance as soon as their group changes",
    ),
    fixed("rejectPullConsumerEnable", "false", "pull consumers are accepted"),
    fixed("litePullMessageEnable", "true", "lite pull consumers are accepted"),
    fixed(
        "disableConsumeIfConsumerReadSlowly",
        "false",
        "a consumer group that falls behind keeps consuming",
    ),
    fixed(
        "coldDataFlowControlEnable",
        "false",
        "old messages are read at full speed; mqadmin updateQuota limits a consumer group",
    ),
    fixed(
        "serverLoadBalancerEnable",
        "true",
        "consumers with clientRebalance=false get their queues from the broker",
    ),
    fixed("defaultPopShareQueueNum", "-1", "each pop consumer reads all queues"),
    fixed(
        "enablePopMessageThreshold",
        "false",
        "popInflightMessageThreshold does not limit the messages in flight",
    ),
    fixed(
        "popResponseReturnActualRetryTopic",
        "false",
        "a redelivered message has its original topic",
    ),
    fixed("priorityOrderAsc", "true", "a higher number is a higher priority"),
    fixed(
        "enableCleanExpiredOffset",
        "false",
        "the offsets of a consumer group are kept until it is deleted",
    ),
    fixed(
        "useStaticSubscription",
        "false",
        "lag is computed without the subscriptions in a group's settings",
    ),
    fixed("readUnCommitted", "false", "consumers see a message once a majority has it"),
    fixed(
        "minLiteTTl",
        "0",
        "a lite topic expires after lite.topic.expiration, however short that is",
    ),
    fixed(
        "maxLiteSubscriptionCount",
        "2000000",
        "a broker group holds up to 2,000,000 lite subscriptions",
    ),
    fixed("messageIndexEnable", "true", "messages can be looked up by key"),
];

const OPERATING: &[Fixed] = &[
    fixed("storePathCommitLog", "", ONE_DIRECTORY),
    fixed("storePathDLedgerCommitLog", "", ONE_DIRECTORY),
    fixed("readOnlyCommitLogStorePaths", "", "messages in these directories are not read"),
    fixed(
        "messageStorePlugIn",
        "",
        "plug-ins are not loaded, and messages expire after fileReservedTime: for tiered storage, set tier.url and a longer retention time",
    ),
    derived(
        "diskSpaceCleanForciblyRatio",
        Of("log.disk_high"),
        "consumed messages are evicted above log.disk_high",
    ),
    fixed("allAckInSyncStateSet", "false", "a write is acknowledged once a majority has it"),
    fixed(
        "asyncLearner",
        "false",
        "this replica votes, and counts for the majority; mqadmin demote makes it a learner",
    ),
    fixed("duplicationEnable", "false", "nothing is replicated to other clusters"),
    fixed("enableSlaveActingMaster", "false", "a broker group without a majority serves no client"),
    fixed(
        "enableRemoteEscape",
        "false",
        "delayed and transactional messages wait for their own broker group",
    ),
    fixed("fetchNamesrvAddrByAddressServer", "false", NAMESRV_LIST),
    fixed("fetchNameSrvAddrByDnsLookup", "false", NAMESRV_LIST),
    fixed(
        "channelExpiredTimeout",
        "120000",
        "a client without a heartbeat leaves its group after 120 s",
    ),
    fixed("serverChannelMaxIdleTimeSeconds", "120", "an idle connection is closed after 120 s"),
    fixed(
        "configBlackList",
        "configBlackList;brokerConfigPath",
        "updateBrokerConfig can change every live setting; admin.secret_file or auth.mode restricts it",
    ),
    fixed("tls.server.keyPassword", "", "the key file must not be encrypted"),
];
