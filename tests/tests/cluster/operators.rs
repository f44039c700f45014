//! Administration that requires the operators' secret.

use proto::{admin, hop};
use tests::cluster::ELECTION;
use tests::mqadmin::{self, SOON, TIMEOUT};
use tests::{Cluster, eventually};

/// The error text for a request without an HMAC token.
const NO_TOKEN: &str = "needs the operators' secret";

async fn put_topic(cluster: &Cluster, endpoint: &str, topic: &str, secret: &str) -> (i32, String) {
    let secret = if secret.is_empty() { String::new() } else { format!("--secret-file {secret}") };
    let command = format!("updateTopic -c DefaultCluster -t {topic} -w 2 {secret}");
    mqadmin::run(cluster, endpoint, &command, SOON).await
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_backups_need_the_secret_but_queries_do_not() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    };
    let ours = secret("ours", "what our operators share\n");
    let theirs = secret("theirs", "what other people share\n");
    let cluster = Cluster::of(3).set("admin.secret_file", &ours).start().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let nameserver = cluster.nameservers[0].address.to_string();
    let leader = leader.addresses.client.to_string();
    let follower = follower.addresses.client.to_string();

    // Every node rejects both a missing and a wrong secret.
    for endpoint in [&nameserver, &leader, &follower] {
        for (secret, why) in [("", NO_TOKEN), (theirs.as_str(), "secret does not match")] {
            let (code, text) = put_topic(&cluster, endpoint, "orders", secret).await;
            assert!(code == 1 && text.contains(why), "{code}: {text}");
        }
    }
    for (number, endpoint) in [&nameserver, &leader, &follower].into_iter().enumerate() {
        let (code, text) = put_topic(&cluster, endpoint, &format!("orders-{number}"), &ours).await;
        assert_eq!(code, 0, "{text}");
    }

    let backup = dir.path().join("backup").display().to_string();
    let guarded = [
        "deleteTopic -c DefaultCluster -t orders-0 --yes".to_owned(),
        "updateSubGroup -c DefaultCluster -g billing".to_owned(),
        "removePeer -b broker-a -i 3 --yes".to_owned(),
        "transferLeader -b broker-a".to_owned(),
        "drain -b broker-a -i 3".to_owned(),
        format!("backup -b broker-a --to {backup}"),
    ];
    for command in &guarded {
        let (code, text) = mqadmin::run(&cluster, &nameserver, command, SOON).await;
        assert!(code == 1 && text.contains(NO_TOKEN), "{command}: {code}: {text}");
    }
    for command in ["topicList", "clusterList", "raftStatus -b broker-a", "topicStatus -t orders-0"]
    {
        let (code, text) = mqadmin::run(&cluster, &nameserver, command, SOON).await;
        assert_eq!(code, 0, "{command}: {text}");
    }
    let command = format!("backup -b broker-a --to {backup} --secret-file {ours}");
    let (code, text) = mqadmin::run(&cluster, &nameserver, &command, TIMEOUT).await;
    assert_eq!(code, 0, "{text}");

    // Marking a request as forwarded by a node does not bypass the check.
    let mut request = tonic::Request::new(admin::ChangeRequest {
        change: Some(admin::change_request::Change::DeleteTopic("orders-0".into())),
    });
    hop::mark(request.metadata_mut(), &"broker-a".parse().expect("a name"));
    let (node, _) = cluster.leader().await;
    let refused = node.rpc().admin().change(request).await.expect_err("no token");
    assert_eq!(refused.code(), tonic::Code::Unauthenticated);

    // Messaging clients need no secret.
    eventually("the topic is known", ELECTION, async || {
        let route = cluster.nameservers[0].rpc().query_route("orders-0").await;
        route.map(drop).map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(cluster.producer("orders-0").send(50, 4).await, 50);
    cluster.finish_with_everything_received("orders-0", &["billing"]).await;
}
