//! Runs `notices.js` against topics with deduplication, a hand-over and quotas.

use tests::Cluster;
use tests::security::{Secured, secret_key};

use crate::{console_url, run};

const SETUP: [&str; 15] = [
    "updateTopic -t payments -w 1 --dedupKey keys --dedupWindow 1h --dedupRefuseConflicts false --trace true",
    "updateTopic -t reminders -w 1 --dedupKey keys --dedupRefuseConflicts false -a +message.type=DELAY",
    "updateTopic -t orders -w 1",
    "updateSubGroup -g billing",
    "updateSubGroup -g shipping",
    "sendMessage -t orders -p hello",
    "resetOffsetByTime -g billing -t orders -s 0 --yes",
    "resetOffsetByTime -g shipping -t orders -s 0 --yes",
    "updateQuota -t orders --messages 1000 --bytes 1048576",
    "updateQuota -g billing --messages 50",
    // The new queue waits until `ledger` has consumed the message in the old one.
    "updateTopic -t accounts -w 1 -o true",
    "updateSubGroup -g ledger -o true",
    "resetOffsetByTime -g ledger -t accounts -s 0 --yes",
    "sendMessage -t accounts -p opened --messageGroup ann",
    "updateTopic -t accounts -w 2",
];

#[tokio::test(flavor = "multi_thread")]
async fn console_explains_repeats_handovers_quotas_and_copies() {
    let secured = Secured::start(Cluster::of(1), &["console=127.0.0.1:0"]).await;
    for command in SETUP {
        secured.admin(command).await;
    }
    secured.user("shop", &["Topic:*", "Group:*"]).await;

    let cluster = &secured.cluster;
    let variables = [
        format!("CONSOLE={}", console_url(|| cluster.nameservers[0].process().log()).await),
        format!("SECURITY_DIR={}", secured.file("").display()),
        format!("SHOP_PASSWORD={}", secret_key("shop")),
    ];
    run("notices.js", cluster.scratch.path(), &variables).await;
    cluster.no_panics();
}
