//! After a move, consumers that pull finish the old queues first, whether or not they hold a lock.

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::classic::{Client, bodies, number};
use super::{A, B, TOPIC, admin, until_done};
use crate::operations::prometheus::{assert_fire, scrape_instances};
use crate::remoting::obstacles::until_obstacle;

const PULL_NOT_FOUND: i32 = 19;

/// One queue on the first of two broker groups, with two messages. The client is of `billing`.
async fn start(replicas: u64) -> (Cluster, Client) {
    let cluster = Cluster::of(replicas).groups(2).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {A} -w 1")).await;

    let mut old = Client::of(&cluster, A, "billing").await;
    old.send(0..1, 2, "before").await;
    (cluster, old)
}

/// Moves the topic, sends one more message, and returns a client of the new broker group.
async fn reassign(cluster: &Cluster, old: &mut Client) -> Client {
    until_done(cluster, &format!("reassignTopic -t {TOPIC} -b {B} --routeRefresh 0 --yes")).await;
    old.send(0..1, 1, "after").await;
    Client::of(cluster, B, "billing").await
}

async fn assert_held(cluster: &Cluster, new: &mut Client) {
    assert_eq!(new.pull(0, 0).await.code, PULL_NOT_FOUND);

    let status = admin(cluster, &format!("handoverStatus -t {TOPIC} -g billing")).await;
    assert_eq!(status["held"][0]["broker"], B, "{status}");
    assert_eq!(status["waiting_for"][0]["broker"], A, "{status}");
}

async fn until_delivered(new: &mut Client) {
    eventually("the new queue is delivered", DRAIN, async || {
        let found = bodies(&new.pull(0, 0).await);
        if found == ["after-0-0"] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_holds_a_consumer_without_a_lock_through_a_failover() {
    let (cluster, mut old) = start(3).await;
    assert_eq!(old.commit(0, 0).await.code, 0);
    let mut new = reassign(&cluster, &mut old).await;
    assert_held(&cluster, &mut new).await;

    let replicas = &cluster.groups[1];
    for replica in &replicas.nodes {
        new.connection = Connection::open(replica.addresses.client).await;
        assert_eq!(new.pull(0, 0).await.code, PULL_NOT_FOUND);
    }

    let (leader, status) = replicas.leader().await;
    leader.restart();
    replicas.leader_after(status.term).await;
    let mut new = Client::of(&cluster, B, "billing").await;
    assert_held(&cluster, &mut new).await;

    assert_eq!(old.consume(0).await, ["before-0-0", "before-0-1"]);
    until_delivered(&mut new).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_consumer_group_is_held_unless_it_broadcasts() {
    let (cluster, mut old) = start(1).await;
    let mut new = reassign(&cluster, &mut old).await;
    assert_eq!(new.start_of(0).await, 0);
    assert_held(&cluster, &mut new).await;

    new.join("BROADCASTING").await;
    until_delivered(&mut new).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_messages_need_no_commit() {
    for (kind, expression) in [("TAG", "paid"), ("SQL92", "TAGS = 'paid'")] {
        let (cluster, mut old) = start(1).await;
        let send = Frame::new(310).with("n", A).with("b", TOPIC).with("e", 0);
        old.connection.ok(send.with("i", "TAGS\u{1}paid").with_body("paid".to_owned())).await;
        old.send(0..1, 2, "filtered").await;
        assert_eq!(old.commit(0, 0).await.code, 0);
        admin(&cluster, "updateSubGroup -g billing -o true").await;
        let mut new = reassign(&cluster, &mut old).await;

        let at_end = old.about(11, 0).with("queueOffset", 5).with("maxMsgNums", 32);
        let at_end =
            at_end.with("sysFlag", 4).with("expressionType", kind).with("subscription", expression);
        assert_eq!(old.connection.call(at_end.clone()).await.code, PULL_NOT_FOUND);
        assert_held(&cluster, &mut new).await;

        assert_eq!(old.commit(0, 3).await.code, 0);
        assert_eq!(old.connection.call(at_end).await.code, PULL_NOT_FOUND);
        until_delivered(&mut new).await;
        cluster.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_before_the_start_of_a_consumer_need_no_commit() {
    for starts_at_end in [true, false] {
        // A consumer starts at 0 as long as the queue has that offset.
        let (cluster, mut old) = start(1).await;
        admin(&cluster, &format!("purgeMessages -t {TOPIC} -e now --yes")).await;
        old.send(0..1, 2, "history").await;
        let mut new = reassign(&cluster, &mut old).await;

        old.join("CLUSTERING").await;
        assert_eq!(old.start_of(0).await, 4);
        assert_eq!(new.start_of(0).await, 0);
        assert_held(&cluster, &mut new).await;

        if !starts_at_end {
            assert_eq!(number(&old.pull(0, 2).await, "nextBeginOffset"), 4);
        }
        assert_eq!(old.pull(0, 4).await.code, PULL_NOT_FOUND);
        if starts_at_end {
            until_delivered(&mut new).await;
        } else {
            assert_held(&cluster, &mut new).await;
        }
        cluster.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_consumer_that_never_commits_goes_on_once_it_has_read_or_passed_the_old_queue() {
    for reads in [true, false] {
        let (cluster, mut old) = start(1).await;
        assert_eq!(old.commit(0, 0).await.code, 0);
        let mut new = reassign(&cluster, &mut old).await;
        if reads {
            assert_eq!(bodies(&old.pull(0, 0).await), ["before-0-0", "before-0-1"]);
        }
        assert_held(&cluster, &mut new).await;

        assert_eq!(old.pull(0, 2).await.code, PULL_NOT_FOUND);
        until_delivered(&mut new).await;
        cluster.finish().await;
    }
}

/// `ledger` is ordered and waits for ever. `billing` gets some time to commit, as it has done before.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_ordered_consumer_group_waits_for_its_commits_for_ever() {
    let (cluster, mut old) = start(1).await;
    admin(&cluster, "updateSubGroup -g ledger -o true").await;
    let mut old_ledger = Client::of(&cluster, A, "ledger").await;
    for client in [&mut old_ledger, &mut old] {
        assert_eq!(client.commit(0, 1).await.code, 0);
    }

    let mut new = reassign(&cluster, &mut old).await;
    let mut new_ledger = Client::of(&cluster, B, "ledger").await;
    for client in [&mut old_ledger, &mut old] {
        assert_eq!(client.pull(0, 2).await.code, PULL_NOT_FOUND);
    }
    assert_held(&cluster, &mut new).await;

    assert_eq!(new_ledger.pull(0, 0).await.code, PULL_NOT_FOUND);
    until_delivered(&mut new).await;
    assert_eq!(new_ledger.pull(0, 0).await.code, PULL_NOT_FOUND);

    assert_eq!(old_ledger.commit(0, 2).await.code, 0);
    until_delivered(&mut new_ledger).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_is_reported_and_can_be_turned_off() {
    let (cluster, mut old) = start(1).await;
    assert_eq!(old.commit(0, 0).await.code, 0);
    let mut new = reassign(&cluster, &mut old).await;
    let holder = &cluster.groups[1].nodes[0];
    let instances = [holder.addresses.metrics];
    let healthy = scrape_instances(&instances).await;

    new.join("CLUSTERING").await;
    assert_held(&cluster, &mut new).await;
    assert_eq!(until_obstacle(&cluster, "billing", "handover").await["broker"], B);
    assert_held(&cluster, &mut new).await;
    holder.says(0, "2 earlier messages in other queues are not consumed").await;

    let age = "raftmq_handover_blocked_seconds";
    eventually("the hold ages", DRAIN, async || {
        let seconds = holder.metric(age).await.map_err(|error| error.to_string())?;
        (seconds >= 1.0).then_some(()).ok_or(seconds.to_string())
    })
    .await;
    let blocked = scrape_instances(&instances).await;
    assert_fire(&healthy, &blocked, &[age], 305, &["HandoverBlocked"]);

    admin(&cluster, "updateBrokerConfig -k guards.handovers -v false").await;
    until_delivered(&mut new).await;
    cluster.finish().await;
}
