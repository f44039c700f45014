//! A random history of one topic: sends of every kind over both protocols, and everything that adds
//! or removes queue entries.

use std::io::Read as _;
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::{GzEncoder, ZlibEncoder};
use proto::admin::operation::Kind as Operation;
use proto::admin::{
    AlterSpecRequest, DeadLetterPlace, PurgeMessages, RedriveDeadLetters, ResendDeadLetters,
    TopicSpec,
};
use proto::clock::wall_now;
use proto::remoting::{Frame, Ticket};
use proto::v2::{self, MessageType, TransactionResolution};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom as _};
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::operation;
use tests::rpc::{Rpc, resource};
use tests::{Cluster, eventually};

use super::{QUEUES, browse, resend_any};
use crate::delivery::{admin, entry, push_request};
use crate::remoting::{open_served, send};

/// A history has each step this often, in a random order.
const REPETITIONS: usize = 2;
const POLL: Duration = Duration::from_secs(5);
const SHORT_DELAY: Duration = Duration::from_millis(20);
/// The sysFlag of a body that is compressed with zlib, and that of a half message.
const ZLIB: i32 = 0x301;
const PREPARED: i32 = 4;
/// The resolutions of a classic transaction.
const COMMIT: i32 = 8;
const ROLLBACK: i32 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Compressed,
    Ordered,
    Prioritized,
    Delayed,
    Recalled,
    Committed,
    RolledBack,
}

const KINDS: [Kind; 8] = [
    Kind::Plain,
    Kind::Compressed,
    Kind::Ordered,
    Kind::Prioritized,
    Kind::Delayed,
    Kind::Recalled,
    Kind::Committed,
    Kind::RolledBack,
];

#[derive(Debug, Clone, Copy)]
enum Step {
    GrpcSend(Kind),
    ClassicSend(Kind),
    /// It moves into the topic once the consumer group receives over gRPC.
    ClassicRetry,
    Resend,
    ResendDeadLetters,
    RedriveToGroup,
    RedriveToAll,
}

const REPEATS: [Step; 5] = [
    Step::ClassicRetry,
    Step::Resend,
    Step::ResendDeadLetters,
    Step::RedriveToGroup,
    Step::RedriveToAll,
];

/// Creates a topic that accepts every kind.
pub(super) async fn create_topic(cluster: &Cluster, name: &str) {
    cluster.topic(name, QUEUES).await;

    let types = [
        MessageType::Normal,
        MessageType::Fifo,
        MessageType::Delay,
        MessageType::Transaction,
        MessageType::Priority,
    ];
    let spec = TopicSpec {
        topic: name.to_owned(),
        accepts: types.map(i32::from).to_vec(),
        ..Default::default()
    };
    let request = AlterSpecRequest { topic: Some(spec), ..Default::default() };

    let response = cluster.nodes[0].rpc().admin().alter_spec(request).await;
    assert_eq!(response.expect("a response").into_inner().error, None);
}

pub(super) struct History<'a> {
    cluster: &'a Cluster,
    rpc: Rpc,
    classic: Connection,
    topic: &'a str,
    /// The consumer group that fails and gets messages again.
    group: String,
    seed: u64,
    random: StdRng,
    sends: u32,
}

impl<'a> History<'a> {
    pub(super) async fn new(cluster: &'a Cluster, topic: &'a str, seed: u64) -> Self {
        Self {
            cluster,
            rpc: cluster.nodes[0].rpc(),
            classic: open_served(cluster.nodes[0].addresses.client).await,
            topic,
            group: format!("billing-{seed}"),
            seed,
            random: StdRng::seed_from_u64(seed),
            sends: 0,
        }
    }

    pub(super) async fn run(mut self) {
        let sends = [KINDS.map(Step::GrpcSend), KINDS.map(Step::ClassicSend)];
        let mut steps = [sends.as_flattened(), &REPEATS[..]].concat().repeat(REPETITIONS);
        steps.shuffle(&mut self.random);

        // Only a consumer group that reads the topic can get a message again.
        self.fail_deliveries().await;
        for step in steps {
            self.take(step).await;
        }

        // The seeds cover all four combinations.
        if self.seed & 1 == 1 {
            self.purge().await;
        }
        if self.seed & 2 == 2 {
            admin(self.cluster, &format!("deleteSubGroup -g {} --yes", self.group)).await;
        }

        self.await_timers().await;
        // A pull that finds only the copies of another consumer group would wait.
        for queue in 0..QUEUES {
            let last = self.classic_message("");
            self.classic.ok(last.with("e", queue)).await;
        }
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::GrpcSend(kind) => self.grpc_send(kind).await,
            Step::ClassicSend(kind) => self.classic_send(kind).await,
            Step::ClassicRetry => {
                let retry = self.classic_message(&format!("RETRY_TOPIC={}", self.topic));
                let retries = format!("%RETRY%{}", self.group);
                self.classic.ok(retry.with("b", retries).with("j", 1)).await;
            }
            Step::Resend => {
                resend_any(self.cluster, &mut self.random, self.topic, &self.group).await;
            }
            Step::ResendDeadLetters => {
                self.fail_deliveries().await;
                self.resend_dead_letters().await;
            }
            Step::RedriveToGroup => {
                self.fail_deliveries().await;
                self.redrive(false).await;
            }
            Step::RedriveToAll => {
                self.fail_deliveries().await;
                self.redrive(true).await;
            }
        }
    }

    fn next_id(&mut self) -> String {
        self.sends += 1;
        format!("ID{}", self.sends)
    }

    /// Neither text nor compressed.
    fn body(&mut self) -> Bytes {
        vec![0xff, self.random.random(), b'\n', 0, self.random.random()].into()
    }

    async fn grpc_send(&mut self, kind: Kind) {
        let mut body = self.body();
        let mut system = v2::SystemProperties {
            message_id: self.next_id(),
            tag: Some("步骤".to_owned()),
            keys: vec![format!("key-{}", self.sends), "order".to_owned()],
            born_timestamp: Some(wall_now().into()),
            born_host: "producer".to_owned(),
            trace_context: Some("context".to_owned()),
            ..Default::default()
        };

        match kind {
            Kind::Plain => {}
            Kind::Compressed => {
                let mut packed = Vec::new();
                GzEncoder::new(&body[..], Compression::fast())
                    .read_to_end(&mut packed)
                    .expect("packed");
                body = packed.into();
                system.set_body_encoding(v2::Encoding::Gzip);
            }
            Kind::Ordered => system.message_group = Some("account".to_owned()),
            Kind::Prioritized => system.priority = Some(self.random.random_range(0..3)),
            Kind::Delayed => system.delivery_timestamp = Some(wall_now().plus(SHORT_DELAY).into()),
            Kind::Recalled => system.delivery_timestamp = Some(wall_now().plus(DRAIN).into()),
            Kind::Committed | Kind::RolledBack => system.set_message_type(MessageType::Transaction),
        }

        let message = v2::Message {
            topic: Some(resource(self.topic)),
            user_properties: [("text".to_owned(), "a \"b\" \\ 订单".to_owned())].into(),
            system_properties: Some(Box::new(system)),
            body,
        };
        let sent = self.rpc.send(&[message], DRAIN).await.expect("a send").remove(0);

        let resolution = match kind {
            Kind::Committed => TransactionResolution::Commit,
            Kind::RolledBack => TransactionResolution::Rollback,
            Kind::Recalled => {
                self.rpc.recall(self.topic, &sent.recall_handle).await.expect("a recall");
                return;
            }
            _ => return,
        };
        let ended = self.rpc.end_transaction(self.topic, &sent.transaction_id, resolution).await;
        ended.expect("the transaction ends");
    }

    /// `properties` are written as `name=value;name=value`.
    fn classic_message(&mut self, properties: &str) -> Frame {
        let id = self.next_id();
        let text = format!("UNIQ_KEY={id};TAGS=paid;KEYS=a  b;WAIT=true;colour=red;{properties}");
        let text = text.replace('=', "\u{1}").replace(';', "\u{2}");

        send(self.topic, "").with("i", text).with("h", self.sends).with_body(self.body())
    }

    async fn classic_send(&mut self, kind: Kind) {
        let properties = match kind {
            Kind::Plain | Kind::Compressed => "",
            Kind::Ordered => "__SHARDINGKEY=customer",
            Kind::Prioritized => "_SYS_MSG_PRIORITY_=1",
            Kind::Delayed => "TIMER_DELAY_MS=20",
            Kind::Recalled => "TIMER_DELAY_SEC=3600",
            Kind::Committed | Kind::RolledBack => "TRAN_MSG=true;PGROUP=shop",
        };
        let queue = if kind == Kind::Ordered { 0 } else { self.random.random_range(0..QUEUES) };
        let message = self.classic_message(properties).with("e", queue);

        match kind {
            Kind::Compressed => {
                let mut packed = Vec::new();
                ZlibEncoder::new(&message.body[..], Compression::fast())
                    .read_to_end(&mut packed)
                    .expect("packed");
                self.classic.ok(message.with("f", ZLIB).with_body(packed)).await;
            }
            Kind::Recalled => {
                let sent = self.classic.ok(message).await;
                self.rpc.recall(self.topic, &sent.fields["recallHandle"]).await.expect("a recall");
            }
            Kind::Committed | Kind::RolledBack => {
                let sent = self.classic.ok(message.with("f", PREPARED)).await;
                let ticket = Ticket::bits_in(&sent.fields["msgId"]).expect("an offset id");
                let end = Frame::new(37)
                    .with("commitLogOffset", ticket)
                    .with("msgId", format!("ID{}", self.sends))
                    .with(
                        "commitOrRollback",
                        if kind == Kind::Committed { COMMIT } else { ROLLBACK },
                    );
                self.classic.ok(end).await;
            }
            _ => drop(self.classic.ok(message).await),
        }
    }

    /// Receives once, and turns the first message and some of the others into dead letters.
    async fn fail_deliveries(&mut self) {
        self.grpc_send(Kind::Plain).await;
        let received = eventually("messages arrive", CATCH_UP, async || {
            match self.rpc.receive(push_request(&self.group, self.topic), POLL).await {
                Ok(messages) if !messages.is_empty() => Ok(messages),
                other => Err(format!("{other:?}")),
            }
        })
        .await;

        for (position, message) in received.iter().enumerate() {
            if position == 0 || self.random.random_ratio(1, 2) {
                let given_up = self.rpc.give_up(&self.group, self.topic, entry(message)).await;
                given_up.expect("a dead letter");
            } else {
                let acknowledged = self.rpc.ack(&self.group, self.topic, vec![entry(message)]);
                acknowledged.await.expect("a response");
            }
        }
    }

    async fn redrive(&self, all_groups: bool) {
        let redrive =
            RedriveDeadLetters { group: self.group.clone(), all_groups, ..Default::default() };
        operation::apply(&self.rpc, Operation::RedriveDeadLetters(redrive)).await;
    }

    async fn resend_dead_letters(&self) {
        let place =
            |offset| DeadLetterPlace { broker_name: self.cluster.broker_name.clone(), offset };
        let resend =
            ResendDeadLetters { group: self.group.clone(), letters: (0..512).map(place).collect() };
        operation::apply(&self.rpc, Operation::ResendDeadLetters(resend)).await;
    }

    /// Deletes the older half of the entries, so that copies outlast their originals.
    async fn purge(&self) {
        let entries = browse(self.cluster, self.topic).await;
        let middle = entries[entries.len() / 2].stored.as_ref().expect("a place");
        let purge = PurgeMessages { topic: self.topic.to_owned(), before_ms: middle.stored_ms };
        operation::apply(&self.rpc, Operation::PurgeMessages(purge)).await;
    }

    async fn await_timers(&self) {
        eventually("all delayed messages are due", CATCH_UP, async || {
            let listed = admin(self.cluster, &format!("timerList -t {}", self.topic)).await;
            let is_empty = listed["messages"].as_array().is_some_and(Vec::is_empty);
            if is_empty { Ok(()) } else { Err(listed.to_string()) }
        })
        .await;
    }
}
