//! Calls that name a consumer group of the caller, and another tenant's topic.

use proto::admin::{
    ApplyOperationRequest, GroupProgressRequest, GroupTopic, ListHandoversRequest,
    PlanOperationRequest, operation::Kind,
};
use proto::remoting::Frame;
use serde_json::json;
use tests::Cluster;
use tests::classic::Connection;
use tests::security::{Secured, secret_key};

use super::{client, until_sent};

const NO_PERMISSION: i32 = 16;

/// The requests of Apache's `setConsumeMode`, `updateSubGroup` with a binding, and `consumerProgress`.
fn classic_requests(topic: &str) -> [Frame; 3] {
    let mode = json!({ "topic": topic, "consumerGroup": "billing", "mode": "POP" });
    let binding = json!({ "groupName": "billing", "attributes": { "+lite.bind.topic": topic } });

    [
        Frame::new(401).with_body(mode.to_string()),
        Frame::new(200).with_body(binding.to_string()),
        Frame::new(208).with("consumerGroup", "billing").with("topic", topic),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_right_on_the_consumer_group_does_not_reach_a_foreign_topic() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    for line in ["updateTopic -t own", "updateTopic -t foreign", "updateSubGroup -g billing"] {
        secured.admin(line).await;
    }
    let address = secured.cluster.nameservers[0].address;
    let rpc = client(address, &secured.user("tenant", &["Topic:own", "Group:billing"]).await);
    until_sent(&rpc, "own").await;

    let mut admin = rpc.signed_admin();
    let mut classic = Connection::open(address).await.signing("tenant", &secret_key("tenant"));

    for (topic, is_refused) in [("foreign", true), ("own", false)] {
        let progress = GroupProgressRequest { group: "billing".into(), topic: topic.into() };
        let list = ListHandoversRequest { group: "billing".into(), topic: topic.into() };
        let names = GroupTopic { group: "billing".into(), topic: topic.into() };
        let release = ApplyOperationRequest::from(Kind::ReleaseHandover(names.clone()));
        let release_rollout = ApplyOperationRequest::from(Kind::ReleaseRollout(names.clone()));
        let operation = Some(Kind::ForgetTopic(names).into());
        let forget = PlanOperationRequest { operation, ..Default::default() };
        let failures = [
            admin.plan_operation(forget).await.err(),
            admin.group_progress(progress).await.err(),
            admin.list_handovers(list).await.err(),
            admin.apply_operation(release).await.err(),
            admin.apply_operation(release_rollout).await.err(),
        ];
        for failure in failures {
            let text = failure.map(|status| status.message().to_owned()).unwrap_or_default();
            assert_eq!(text.contains(&format!("on Topic:{topic}")), is_refused, "{topic}: {text}");
        }

        for request in classic_requests(topic) {
            let response = classic.call(request).await;
            assert_eq!(response.code == NO_PERMISSION, is_refused, "{topic}: {response:?}");
        }
    }
    secured.cluster.finish().await;
}
