//! A topic that spans several broker groups.

use std::{sync::Arc, time::Duration};

use crate::mocks::{
    LoopbackServer, Script, ScriptedBroker, access_point, client, code, from_client, group,
    publish, resource, send, start_broker, topic,
};
use gateway_core::{LeaderError, SharedDirectory};
use proto::{SendMessageRequest, v2};

const ORDERS: &str = "orders";
const OK: i32 = 20000;
const NO_LEADER: i32 = 50002;
const TIMEOUT: i32 = 50400;

/// Two broker groups with a leader each, and an access point.
struct TwoGroups {
    a: ScriptedBroker,
    b: ScriptedBroker,
    access: LoopbackServer,
    directory: Arc<SharedDirectory>,
    nodes: Vec<LoopbackServer>,
}

impl TwoGroups {
    fn new() -> Self {
        let a = ScriptedBroker::leading("broker-a");
        let b = ScriptedBroker::leading("broker-b");
        let nodes = vec![start_broker(&a), start_broker(&b)];
        let (access, directory) = access_point();
        let cluster = Self { a, b, access, directory, nodes };
        cluster.publish(1);
        cluster
    }

    /// Publishes both groups with their leaders in this term.
    fn publish(&self, term: u64) {
        let view = |n: usize, name| {
            let address = self.nodes[n].address.as_str();
            group(name, term, Some(address), &[address])
        };
        let groups = vec![view(0, "broker-a"), view(1, "broker-b")];
        publish(&self.directory, groups, vec![topic(ORDERS, &["broker-a", "broker-b"])]);
    }

    async fn send(&self, request: SendMessageRequest, within: Duration) -> i32 {
        let mut request = from_client(request);
        request.set_timeout(within);
        let response = client(&self.access.address).await.send_message(request).await;
        code(response.expect("a response").get_ref().status.as_ref())
    }

    async fn sends(&self, id: &str) -> i32 {
        self.send(send(ORDERS, id), Duration::from_secs(5)).await
    }

    fn count(broker: &ScriptedBroker, id: &str) -> usize {
        broker.state().sends.iter().filter(|sent| **sent == send(ORDERS, id)).count()
    }

    /// Finds a message id that is routed to this broker.
    async fn id_for(&self, broker: &ScriptedBroker) -> String {
        for n in 0..64 {
            let id = format!("probe-{n}");
            assert_eq!(self.sends(&id).await, OK);
            if Self::count(broker, &id) == 1 {
                return id;
            }
        }
        panic!("none of 64 ids goes there");
    }
}

#[tokio::test]
async fn a_message_that_is_sent_again_comes_to_the_group_that_knows_it() {
    let cluster = TwoGroups::new();
    let mut of_a = 0;
    for n in 0..40 {
        let id = format!("message-{n}");
        assert_eq!((cluster.sends(&id).await, cluster.sends(&id).await), (OK, OK));
        let counts = (TwoGroups::count(&cluster.a, &id), TwoGroups::count(&cluster.b, &id));
        assert!(counts == (2, 0) || counts == (0, 2), "{id}: {counts:?}");
        of_a += usize::from(counts.0 == 2);
    }
    assert!((8..32).contains(&of_a), "{of_a} of 40 went to the first group");
}

#[tokio::test]
async fn a_group_that_does_not_answer_costs_one_send_and_gets_others_again_when_it_does() {
    let cluster = TwoGroups::new();
    let id = cluster.id_for(&cluster.b).await;
    cluster.b.state().script.push_back(Script::Hang);
    assert_eq!(cluster.send(send(ORDERS, &id), Duration::from_millis(500)).await, TIMEOUT);
    for _ in 0..20 {
        assert_eq!(cluster.sends(&id).await, OK);
    }
    assert_eq!(TwoGroups::count(&cluster.a, &id), 20);
    let before = TwoGroups::count(&cluster.b, &id);
    cluster.publish(2);
    assert_eq!(cluster.sends(&id).await, OK);
    assert_eq!(TwoGroups::count(&cluster.b, &id), before + 1, "a new leader is asked at once");
}

#[tokio::test]
async fn a_group_that_refuses_is_left_for_another_at_once() {
    let cluster = TwoGroups::new();
    let id = cluster.id_for(&cluster.b).await;
    cluster.b.state().script.push_back(Script::LeaderError(LeaderError::NotDone));
    assert_eq!(cluster.sends(&id).await, OK);
    assert_eq!(TwoGroups::count(&cluster.a, &id), 1);
}

#[tokio::test]
async fn ordered_messages_wait_for_their_group_and_never_go_elsewhere() {
    let mut cluster = TwoGroups::new();
    let ordered = |message_group: &str| {
        SendMessageRequest::of(&[v2::Message {
            topic: Some(resource(ORDERS)),
            system_properties: Some(Box::new(v2::SystemProperties {
                message_id: format!("of {message_group}"),
                message_group: Some(message_group.to_owned()),
                ..Default::default()
            })),
            ..Default::default()
        }])
    };
    let groups: Vec<_> = (0..20).map(|n| format!("group-{n}")).collect();
    for message_group in &groups {
        assert_eq!(cluster.send(ordered(message_group), Duration::from_secs(5)).await, OK);
    }
    let of_b: Vec<_> = cluster.b.state().sends.clone();
    assert!(of_b.len() > 3 && of_b.len() < 17, "{} of 20 went to the second group", of_b.len());
    cluster.nodes[1].kill();
    for message_group in &groups {
        let sent = ordered(message_group);
        let expected = if of_b.contains(&sent) { NO_LEADER } else { OK };
        assert_eq!(cluster.send(sent, Duration::from_secs(5)).await, expected, "{message_group}");
    }
}

#[tokio::test]
async fn nothing_is_said_not_to_exist_while_a_group_is_away_that_may_have_it() {
    let cluster = TwoGroups::new();
    let address = cluster.nodes[0].address.as_str();
    // The second group is known only from the topic's placement.
    let groups = vec![group("broker-a", 1, Some(address), &[address])];
    publish(&cluster.directory, groups, vec![topic(ORDERS, &["broker-a", "broker-b"])]);
    let route = |name: &str| v2::QueryRouteRequest {
        topic: Some(resource(name)),
        endpoints: Some(v2::Endpoints {
            scheme: v2::AddressScheme::IPv4.into(),
            addresses: vec![v2::Address { host: "127.0.0.1".into(), port: 1 }],
        }),
    };
    let mut client = client(&cluster.access.address).await;
    let known = client.query_route(from_client(route(ORDERS))).await.expect("a response");
    assert_eq!(known.get_ref().message_queues.len(), 4, "its queues stay in the route");
    let unknown = client.query_route(from_client(route("bills"))).await.expect("a response");
    assert_eq!(code(unknown.get_ref().status.as_ref()), NO_LEADER);
}

#[tokio::test]
async fn what_every_group_knows_is_asked_of_one_that_answers() {
    let cluster = TwoGroups::new();
    cluster.a.state().script.push_back(Script::Hang);
    cluster.b.state().fifo_groups = vec!["billing".into()];
    let request = v2::QueryAssignmentRequest {
        topic: Some(resource(ORDERS)),
        group: Some(resource("billing")),
        endpoints: None,
    };
    let mut client = client(&cluster.access.address).await;
    let response = client.query_assignment(from_client(request)).await.expect("a response");
    let response = response.into_inner();
    assert_eq!(code(response.status.as_ref()), OK);
    assert_eq!(response.assignments.len(), 4, "each queue by itself: the group keeps order");
}
