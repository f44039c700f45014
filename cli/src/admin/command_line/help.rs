//! `mqadmin --help`, with the commands grouped by task. The manual has a page for each group.

use clap::Command;

const GROUPS: [(&str, &str); 10] = [
    (
        "Topics and quotas",
        "updateTopic deleteTopic topicList topicStatus topicRoute topicClusterList updateTopicPerm reassignTopic extendTopics listLiteTopics updateQuota quotaList exportSpec apply",
    ),
    (
        "Messages",
        "sendMessage consumeMessage printMsg queryMsgById queryMsgByKey queryMsgByOffset timerList txList txResolve exportMessages importMessages resendMessage purgeMessages",
    ),
    (
        "Consumer groups",
        "updateSubGroup deleteSubGroup getConsumerConfig consumerProgress resetOffsetByTime skipAccumulatedMessage cloneGroupOffset forgetTopic dlqRedrive discardDeadLetters popInflight handoverStatus releaseHandover releaseRollout",
    ),
    (
        "Status and clients",
        "clusterList brokerStatus statsAll brokerConsumeStats checkMsgSendRT consumerConnection consumerStatus producerConnection allocateMQ",
    ),
    (
        "Replicas",
        "raftStatus transferLeader balanceLeaders drain addLearner promote demote removePeer replacePeer updatePeer verifyReplicas snapshotNow",
    ),
    (
        "Brokers and local tools",
        "getBrokerConfig updateBrokerConfig exportConfigs changeLogLevel wipeWritePerm addWritePerm retireBroker localCluster completion",
    ),
    (
        "Backup and migration",
        "backup listBackups verifyBackup deleteBackup exportMetadata importMetadata moveTopic",
    ),
    (
        "Standby region",
        "standbyStatus promoteStandby resumeRegion switchToStandby exportLostMessages rejoinStandby",
    ),
    ("Tiered storage", "tierStatus verifyTier skipTierObject adoptTierObjects"),
    (
        "Security",
        "initSecurity issueCertificate createUser updateUser deleteUser getUser listUser createAcl updateAcl deleteAcl getAcl listAcl importAcl",
    ),
];

/// Replaces the help of `all`, because clap lists subcommands under one heading.
pub(super) fn grouped(all: Command) -> Command {
    let style = all.get_styles().get_header();
    let mut help = render(all.clone(), "{about-with-newline}\n{usage-heading} {usage}");
    for (heading, names) in GROUPS {
        let members = names.split(' ').enumerate().map(|(order, name)| {
            all.find_subcommand(name).expect("a command").clone().display_order(order)
        });
        let group = Command::new(heading).subcommands(members).disable_help_subcommand(true);
        help += &render(group, &format!("{style}{heading}:{style:#}\n{{subcommands}}"));
    }
    help += &render(all.clone().mut_subcommands(|command| command.hide(true)), "{all-args}");
    all.override_help(help + "`mqadmin help COMMAND` shows its flags and an example.")
}

fn render(command: Command, template: &str) -> String {
    format!("{}\n", command.help_template(template.to_owned()).render_help().ansi())
}
