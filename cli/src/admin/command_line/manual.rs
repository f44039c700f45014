//! An example of each command, and whether it is read-only. Tests check that every command is
//! listed, that the examples parse, and that each is run against a cluster and shown in
//! `docs/operations/mqadmin.md`.

/// The manual entry of a command.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) name: &'static str,
    /// The command changes nothing, so it supports `--watch`.
    pub(crate) read_only: bool,
    /// Without the name of the binary.
    pub(crate) example: &'static str,
}

const fn read_only(name: &'static str, example: &'static str) -> Page {
    Page { name, read_only: true, example }
}

const fn mutating(name: &'static str, example: &'static str) -> Page {
    Page { name, read_only: false, example }
}

pub(crate) const PAGES: &[Page] = &[
    mutating("updateTopic", "updateTopic -c DefaultCluster -t orders -w 8"),
    mutating("deleteTopic", "deleteTopic -c DefaultCluster -t orders --yes"),
    mutating("deleteSubGroup", "deleteSubGroup -c DefaultCluster -g billing --yes"),
    mutating("updateQuota", "updateQuota -t orders --messages 1000 --bytes 10000000"),
    read_only("quotaList", "quotaList"),
    read_only("topicList", "topicList"),
    read_only("topicStatus", "topicStatus -t orders"),
    mutating("updateTopicPerm", "updateTopicPerm -t orders -p 4"),
    mutating("wipeWritePerm", "wipeWritePerm -b broker-b --yes"),
    mutating("addWritePerm", "addWritePerm -b broker-b"),
    read_only("topicRoute", "topicRoute -t orders"),
    mutating("sendMessage", "sendMessage -t orders -p hello -k order-7 -c red"),
    read_only("consumeMessage", "consumeMessage -t orders -c 3"),
    read_only("clusterList", "clusterList"),
    mutating("updateSubGroup", "updateSubGroup -c DefaultCluster -g billing -r 5"),
    read_only("getConsumerConfig", "getConsumerConfig -g billing"),
    read_only("consumerProgress", "consumerProgress -g billing"),
    mutating("dlqRedrive", "dlqRedrive -g billing -m 100"),
    mutating("resetOffsetByTime", "resetOffsetByTime -g billing -t orders -s now --yes"),
    mutating("skipAccumulatedMessage", "skipAccumulatedMessage -g billing -t orders --yes"),
    read_only("queryMsgById", "queryMsgById -t orders -i 01B4D9A2C37D6B7C0F0000000000000001"),
    read_only("queryMsgByKey", "queryMsgByKey -t orders -k order-7"),
    read_only("queryMsgByOffset", "queryMsgByOffset -t orders -b broker-a -i 0 -o 0"),
    read_only("printMsg", "printMsg -t orders -m 3"),
    read_only("consumerConnection", "consumerConnection -g billing"),
    read_only("producerConnection", "producerConnection -t orders"),
    read_only("timerList", "timerList -t reminders"),
    read_only("txList", "txList --parked"),
    mutating("txResolve", "txResolve -i ID --commit"),
    mutating("transferLeader", "transferLeader -b broker-a -i 2"),
    mutating("balanceLeaders", "balanceLeaders"),
    read_only("raftStatus", "raftStatus -b broker-a"),
    mutating("addLearner", "addLearner -b broker-a -i 4 --watch"),
    mutating("promote", "promote -b broker-a -i 4 --watch"),
    mutating("demote", "demote -b broker-a -i 4 --yes"),
    mutating("removePeer", "removePeer -b broker-a -i 4 --yes"),
    mutating("replacePeer", "replacePeer -b broker-a -i 3 --with 5 --yes"),
    mutating("updatePeer", "updatePeer -b broker-a -i 2 -r 10.0.0.7:40911"),
    mutating("drain", "drain -b broker-a -i 1"),
    mutating("verifyReplicas", "verifyReplicas"),
    mutating("backup", "backup -b broker-a --to /backups/broker-a"),
    mutating("changeLogLevel", "changeLogLevel -l debug"),
    read_only("brokerStatus", "brokerStatus -b broker-a"),
    read_only("statsAll", "statsAll"),
    read_only("brokerConsumeStats", "brokerConsumeStats -b broker-a"),
    read_only("getBrokerConfig", "getBrokerConfig -b broker-a --changed"),
    mutating("updateBrokerConfig", "updateBrokerConfig -b broker-a -k log.retention_time -v 48h"),
    read_only("consumerStatus", "consumerStatus -g billing"),
    read_only("popInflight", "popInflight -g billing"),
    read_only("listLiteTopics", "listLiteTopics -p chat -g gateway"),
    mutating("cloneGroupOffset", "cloneGroupOffset -s billing -d audit -t orders --yes"),
    mutating("snapshotNow", "snapshotNow -b broker-a"),
    mutating("checkMsgSendRT", "checkMsgSendRT -t orders -a 20"),
    read_only("allocateMQ", "allocateMQ -t orders -i 10.0.0.1,10.0.0.2"),
    read_only("topicClusterList", "topicClusterList -t orders"),
    mutating("exportMetadata", "exportMetadata"),
    mutating("importMetadata", "importMetadata export/metadata.json --dryRun"),
    mutating("exportConfigs", "exportConfigs -c DefaultCluster -k flush"),
    mutating("createUser", "createUser -u billing --passwordFile billing.secret"),
    mutating("updateUser", "updateUser -u billing -s disable"),
    mutating("deleteUser", "deleteUser -u billing"),
    read_only("getUser", "getUser -u billing"),
    read_only("listUser", "listUser"),
    mutating(
        "createAcl",
        "createAcl -s User:billing -r Topic:orders,Group:billing -a Pub,Sub -d Allow",
    ),
    mutating(
        "updateAcl",
        "updateAcl -s User:billing -r Topic:orders -a Sub -d Allow -i 10.0.0.0/8",
    ),
    mutating("deleteAcl", "deleteAcl -s User:billing -r Topic:orders"),
    read_only("getAcl", "getAcl -s User:billing"),
    read_only("listAcl", "listAcl"),
    mutating("importAcl", "importAcl conf/plain_acl.yml --dryRun"),
    mutating("initSecurity", "initSecurity --dir security --hosts mq1.example.com,mq2.example.com"),
    mutating(
        "issueCertificate",
        "issueCertificate --dir security --name mq4 --hosts mq4.example.com",
    ),
    mutating("localCluster", "localCluster --dataDir data/local-cluster"),
    mutating("completion", "completion bash"),
    mutating("retireBroker", "retireBroker -b broker-b --wait 600 --deleteHistory --yes"),
    mutating("moveTopic", "moveTopic switch -t orders,payments --yes"),
    read_only("listBackups", "listBackups --from s3://backups/mq"),
    mutating("verifyBackup", "verifyBackup --from s3://backups/mq -b broker-a"),
    mutating("deleteBackup", "deleteBackup --from s3://backups/mq --backupId ID --yes"),
    read_only("tierStatus", "tierStatus -t orders"),
    mutating("verifyTier", "verifyTier -b broker-a --quick"),
    mutating("skipTierObject", "skipTierObject -b broker-a --object NAME --yes"),
    mutating("adoptTierObjects", "adoptTierObjects -b broker-a --yes"),
    mutating("exportSpec", "exportSpec"),
    mutating("apply", "apply -f mq.yaml"),
    mutating("exportMessages", "exportMessages -t orders -f orders.jsonl"),
    mutating("importMessages", "importMessages -t orders-copy -f orders.jsonl"),
    mutating("resendMessage", "resendMessage -g billing -t orders -b broker-a -q 0 -o 0"),
    mutating("purgeMessages", "purgeMessages -t orders -e 2026-01-02T10:00:00Z --yes"),
    mutating("discardDeadLetters", "discardDeadLetters -g billing --yes"),
    mutating("forgetTopic", "forgetTopic -g billing -t orders --dryRun"),
    mutating("reassignTopic", "reassignTopic -t orders -b broker-b --yes"),
    mutating("extendTopics", "extendTopics -b broker-b --exclude ledger --dryRun"),
    read_only("handoverStatus", "handoverStatus -t orders"),
    mutating("releaseHandover", "releaseHandover -t orders -g billing --yes"),
    mutating("releaseRollout", "releaseRollout -t orders -g billing --yes"),
    read_only("standbyStatus", "standbyStatus"),
    mutating("promoteStandby", "promoteStandby --yes"),
    mutating("resumeRegion", "resumeRegion --yes"),
    mutating("switchToStandby", "switchToStandby --yes"),
    mutating("exportLostMessages", "exportLostMessages --dir lost"),
    mutating("rejoinStandby", "rejoinStandby --yes"),
];

pub(crate) fn page(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}
