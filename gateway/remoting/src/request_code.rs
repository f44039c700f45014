//! The request codes of the remoting protocol, named as in RocketMQ's `RequestCode`.

// From producers and consumers.
pub(super) const SEND_MESSAGE: i32 = 10;
pub(super) const PULL_MESSAGE: i32 = 11;
pub(super) const QUERY_CONSUMER_OFFSET: i32 = 14;
pub(super) const UPDATE_CONSUMER_OFFSET: i32 = 15;
pub(super) const SEARCH_OFFSET_BY_TIMESTAMP: i32 = 29;
pub(super) const GET_MAX_OFFSET: i32 = 30;
pub(super) const GET_MIN_OFFSET: i32 = 31;
pub(super) const HEART_BEAT: i32 = 34;
pub(super) const UNREGISTER_CLIENT: i32 = 35;
pub(super) const CONSUMER_SEND_MSG_BACK: i32 = 36;
pub(super) const END_TRANSACTION: i32 = 37;
pub(super) const GET_CONSUMER_LIST_BY_GROUP: i32 = 38;
pub(super) const LOCK_BATCH_MQ: i32 = 41;
pub(super) const UNLOCK_BATCH_MQ: i32 = 42;
pub(super) const CHECK_CLIENT_CONFIG: i32 = 46;
pub(super) const GET_ROUTEINFO_BY_TOPIC: i32 = 105;
pub(super) const GET_BROKER_CLUSTER_INFO: i32 = 106;
pub(super) const SEND_MESSAGE_V2: i32 = 310;
pub(super) const SEND_BATCH_MESSAGE: i32 = 320;
pub(super) const SEND_REPLY_MESSAGE: i32 = 324;
pub(super) const SEND_REPLY_MESSAGE_V2: i32 = 325;
pub(super) const LITE_PULL_MESSAGE: i32 = 361;
pub(super) const RECALL_MESSAGE: i32 = 370;
pub(super) const QUERY_ASSIGNMENT: i32 = 400;
pub(super) const SET_MESSAGE_REQUEST_MODE: i32 = 401;
pub(super) const POP_MESSAGE: i32 = 200_050;
pub(super) const ACK_MESSAGE: i32 = 200_051;
pub(super) const CHANGE_MESSAGE_INVISIBLETIME: i32 = 200_053;

// From admin tools.
pub(super) const QUERY_MESSAGE: i32 = 12;
pub(super) const UPDATE_AND_CREATE_TOPIC: i32 = 17;
pub(super) const UPDATE_AND_CREATE_TOPIC_LIST: i32 = 18;
pub(super) const GET_ALL_TOPIC_CONFIG: i32 = 21;
pub(super) const UPDATE_BROKER_CONFIG: i32 = 25;
pub(super) const GET_BROKER_CONFIG: i32 = 26;
pub(super) const GET_BROKER_RUNTIME_INFO: i32 = 28;
pub(super) const GET_EARLIEST_MSG_STORETIME: i32 = 32;
pub(super) const VIEW_MESSAGE_BY_ID: i32 = 33;
pub(super) const PUT_KV_CONFIG: i32 = 100;
pub(super) const GET_KV_CONFIG: i32 = 101;
pub(super) const DELETE_KV_CONFIG: i32 = 102;
pub(super) const UPDATE_AND_CREATE_SUBSCRIPTIONGROUP: i32 = 200;
pub(super) const GET_ALL_SUBSCRIPTIONGROUP_CONFIG: i32 = 201;
pub(super) const GET_TOPIC_STATS_INFO: i32 = 202;
pub(super) const GET_CONSUMER_CONNECTION_LIST: i32 = 203;
pub(super) const GET_PRODUCER_CONNECTION_LIST: i32 = 204;
pub(super) const WIPE_WRITE_PERM_OF_BROKER: i32 = 205;
pub(super) const GET_ALL_TOPIC_LIST_FROM_NAMESERVER: i32 = 206;
pub(super) const DELETE_SUBSCRIPTIONGROUP: i32 = 207;
pub(super) const GET_CONSUME_STATS: i32 = 208;
pub(super) const DELETE_TOPIC_IN_BROKER: i32 = 215;
pub(super) const DELETE_TOPIC_IN_NAMESRV: i32 = 216;
pub(super) const GET_KVLIST_BY_NAMESPACE: i32 = 219;
pub(super) const INVOKE_BROKER_TO_RESET_OFFSET: i32 = 222;
pub(super) const GET_TOPICS_BY_CLUSTER: i32 = 224;
pub(super) const UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST: i32 = 225;
pub(super) const QUERY_TOPIC_CONSUME_BY_WHO: i32 = 300;
pub(super) const QUERY_CONSUME_TIME_SPAN: i32 = 303;
pub(super) const GET_SYSTEM_TOPIC_LIST_FROM_NS: i32 = 304;
pub(super) const GET_SYSTEM_TOPIC_LIST_FROM_BROKER: i32 = 305;
pub(super) const CLEAN_EXPIRED_CONSUMEQUEUE: i32 = 306;
pub(super) const GET_CONSUMER_RUNNING_INFO: i32 = 307;
pub(super) const CONSUME_MESSAGE_DIRECTLY: i32 = 309;
pub(super) const VIEW_BROKER_STATS_DATA: i32 = 315;
pub(super) const CLEAN_UNUSED_TOPIC: i32 = 316;
pub(super) const GET_BROKER_CONSUME_STATS: i32 = 317;
pub(super) const UPDATE_NAMESRV_CONFIG: i32 = 318;
pub(super) const GET_NAMESRV_CONFIG: i32 = 319;
pub(super) const ADD_WRITE_PERM_OF_BROKER: i32 = 327;
pub(super) const GET_ALL_PRODUCER_INFO: i32 = 328;
pub(super) const DELETE_EXPIRED_COMMITLOG: i32 = 329;
pub(super) const QUERY_TOPICS_BY_CONSUMER: i32 = 343;
pub(super) const QUERY_SUBSCRIPTION_BY_CONSUMER: i32 = 345;
pub(super) const GET_TOPIC_CONFIG: i32 = 351;
pub(super) const GET_SUBSCRIPTIONGROUP_CONFIG: i32 = 352;
pub(super) const UPDATE_AND_CREATE_STATIC_TOPIC: i32 = 513;
pub(super) const AUTH_CREATE_USER: i32 = 3001;
pub(super) const AUTH_UPDATE_USER: i32 = 3002;
pub(super) const AUTH_DELETE_USER: i32 = 3003;
pub(super) const AUTH_GET_USER: i32 = 3004;
pub(super) const AUTH_LIST_USER: i32 = 3005;
pub(super) const AUTH_CREATE_ACL: i32 = 3006;
pub(super) const AUTH_UPDATE_ACL: i32 = 3007;
pub(super) const AUTH_DELETE_ACL: i32 = 3008;
pub(super) const AUTH_GET_ACL: i32 = 3009;
pub(super) const AUTH_LIST_ACL: i32 = 3010;
pub(super) const DELETE_TOPIC_IN_BROKER_LIST: i32 = 5002;
pub(super) const DELETE_SUBSCRIPTION_GROUP_LIST: i32 = 5003;
pub(super) const GET_BROKER_LITE_INFO: i32 = 200_074;
pub(super) const GET_PARENT_TOPIC_INFO: i32 = 200_075;
pub(super) const GET_LITE_TOPIC_INFO: i32 = 200_076;
pub(super) const GET_LITE_CLIENT_INFO: i32 = 200_077;
pub(super) const GET_LITE_GROUP_INFO: i32 = 200_078;
pub(super) const TRIGGER_LITE_DISPATCH: i32 = 200_079;

// From the broker to clients.
pub(super) const CHECK_TRANSACTION_STATE: i32 = 39;
pub(super) const NOTIFY_CONSUMER_IDS_CHANGED: i32 = 40;
pub(super) const PUSH_REPLY_MESSAGE_TO_CLIENT: i32 = 326;

/// The name of a field of a send: `SEND_MESSAGE` and `SEND_REPLY_MESSAGE` use long names, the others
/// single letters.
pub(super) fn field_name<'a>(code: i32, long: &'a str, short: &'a str) -> &'a str {
    if matches!(code, SEND_MESSAGE | SEND_REPLY_MESSAGE) { long } else { short }
}

/// A request of a producer or consumer as RocketMQ's metrics name it. Those of tools share one name.
pub(super) fn name_of(code: i32) -> &'static str {
    match code {
        SEND_MESSAGE => "send_message",
        SEND_MESSAGE_V2 => "send_message_v2",
        SEND_BATCH_MESSAGE => "send_batch_message",
        SEND_REPLY_MESSAGE => "send_reply_message",
        SEND_REPLY_MESSAGE_V2 => "send_reply_message_v2",
        PULL_MESSAGE => "pull_message",
        QUERY_CONSUMER_OFFSET => "query_consumer_offset",
        UPDATE_CONSUMER_OFFSET => "update_consumer_offset",
        SEARCH_OFFSET_BY_TIMESTAMP => "search_offset_by_timestamp",
        GET_MAX_OFFSET => "get_max_offset",
        GET_MIN_OFFSET => "get_min_offset",
        HEART_BEAT => "heart_beat",
        UNREGISTER_CLIENT => "unregister_client",
        CONSUMER_SEND_MSG_BACK => "consumer_send_msg_back",
        END_TRANSACTION => "end_transaction",
        GET_CONSUMER_LIST_BY_GROUP => "get_consumer_list_by_group",
        LOCK_BATCH_MQ => "lock_batch_mq",
        UNLOCK_BATCH_MQ => "unlock_batch_mq",
        CHECK_CLIENT_CONFIG => "check_client_config",
        GET_ROUTEINFO_BY_TOPIC => "get_routeinfo_by_topic",
        GET_BROKER_CLUSTER_INFO => "get_broker_cluster_info",
        LITE_PULL_MESSAGE => "lite_pull_message",
        RECALL_MESSAGE => "recall_message",
        QUERY_ASSIGNMENT => "query_assignment",
        SET_MESSAGE_REQUEST_MODE => "set_message_request_mode",
        POP_MESSAGE => "pop_message",
        ACK_MESSAGE => "ack_message",
        CHANGE_MESSAGE_INVISIBLETIME => "change_message_invisibletime",
        _ => "other",
    }
}
