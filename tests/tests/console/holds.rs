//! Runs `holds.js` against a consumer group that keeps messages past their retention time.

use tests::Cluster;
use tests::security::{Secured, secret_key};

use crate::{console_url, run};

const SETUP: [&str; 10] = [
    "updateTopic -t orders -w 1",
    "updateTopic -t events -w 1",
    "updateSubGroup -g billing",
    "updateSubGroup -g audit",
    "resetOffsetByTime -g billing -t orders -s 0 --yes",
    "resetOffsetByTime -g audit -t events -s 0 --yes",
    "checkMsgSendRT -t orders -a 5 -s 10240",
    "checkMsgSendRT -t events -a 3",
    "updateTopic -t orders --retentionMs 1 --retentionBytes 20KiB",
    "updateTopic -t events --retentionMs 1",
];

#[tokio::test(flavor = "multi_thread")]
async fn console_names_holds_and_refusals_and_ends_them() {
    let plan = Cluster::of(1).set("log.retention_grace", "0s");
    let secured = Secured::start(plan, &["console=127.0.0.1:0"]).await;
    for command in SETUP {
        secured.admin(command).await;
    }
    secured.user("viewer", &[]).await;
    secured.admin("createAcl -s User:viewer -r Topic:orders -a Get -d Allow").await;

    let cluster = &secured.cluster;
    let variables = [
        format!("CONSOLE={}", console_url(|| cluster.nameservers[0].process().log()).await),
        format!("SECURITY_DIR={}", secured.file("").display()),
        format!("VIEWER_PASSWORD={}", secret_key("viewer")),
    ];
    run("holds.js", cluster.scratch.path(), &variables).await;
    cluster.no_panics();
}
