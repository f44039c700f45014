//! A push consumer of one queue that rebalances and reports as Java 4 and Go do.

use std::net::SocketAddr;

use proto::remoting::Frame;
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tokio::time::timeout;

use crate::remoting::subscriptions::push_pull;
use crate::remoting::{GROUP, TOPIC, body, of_queue};

pub(super) const ID: &str = "10.0.0.1@7";

pub(super) fn heartbeat(client: &str, language: &str) -> Frame {
    let consumers = json!([{
        "groupName": GROUP,
        "consumeType": "CONSUME_PASSIVELY",
        "messageModel": "CLUSTERING",
        "subscriptionDataSet": [{ "topic": TOPIC, "subString": "*", "subVersion": 5 }],
    }]);
    let body = json!({ "clientID": client, "consumerDataSet": consumers });
    Frame { language: language.to_owned(), ..Frame::new(34).with_body(body.to_string()) }
}

pub(super) fn waiting_pull() -> Frame {
    push_pull(0, 5).with("suspendTimeoutMillis", 30_000)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueState {
    Held,
    /// A rebalance has stopped the queue, but could not drop it.
    Stopped,
    Dropped,
}

/// It has just dialled again, and still waits for a pull from its earlier connection.
pub(super) struct Consumer {
    connection: Connection,
    language: &'static str,
    pub(super) queue: QueueState,
    last_pull_timestamp: u64,
    /// It is orderly. Its listener gets busy just before a rebalance, and stays so for this many reports.
    pub(super) busy_reports: Option<u32>,
    pub(super) fails_to_report: bool,
    /// It sends its first heartbeat just before it responds to a request for a report.
    pub(super) registers_late: bool,
    /// -1 if it has none.
    pub(super) offset: i64,
    /// Its buffer is full, so it only considers a pull from time to time.
    pub(super) is_throttled: bool,
    /// It is working on a few messages of another broker group.
    pub(super) has_work: bool,
    /// The topic of its queue in this broker group.
    pub(super) topic: &'static str,
    /// The member lists that it has got without its id.
    pub(super) omissions: u32,
    pub(super) reports: u32,
    pub(super) has_message: bool,
}

impl Consumer {
    pub(super) async fn reconnect(address: SocketAddr, language: &'static str) -> Self {
        Self {
            connection: Connection::open(address).await,
            language,
            queue: QueueState::Held,
            last_pull_timestamp: 1,
            busy_reports: None,
            fails_to_report: false,
            registers_late: false,
            offset: 0,
            is_throttled: false,
            has_work: false,
            topic: TOPIC,
            omissions: 0,
            reports: 0,
            has_message: false,
        }
    }

    pub(super) async fn send(&mut self, request: Frame) {
        self.connection.send(Frame { language: self.language.to_owned(), ..request }).await;
    }

    pub(super) async fn commit(&mut self) {
        self.send(of_queue(15).with("commitOffset", self.offset).one_way()).await;
    }

    pub(super) async fn rebalance(&mut self) {
        self.send(Frame::new(38).with("consumerGroup", GROUP)).await;
    }

    pub(super) async fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let running = async {
            while !is_done(self) {
                self.step().await;
            }
        };
        timeout(CATCH_UP, running).await.unwrap_or_else(|_| panic!("timed out until {what}"));
    }

    /// Reacts to the next frame.
    pub(super) async fn step(&mut self) {
        let frame = self.connection.next().await.expect("an open connection");
        match (frame.is_response(), frame.code) {
            (false, 40) => self.rebalance().await,
            (false, 307) => {
                if std::mem::take(&mut self.registers_late) {
                    self.send(heartbeat(ID, self.language)).await;
                }

                let response = self.report(&frame).responding_to(frame.opaque, frame.serialization);
                let bytes = [&response.encode_head().unwrap()[..], &response.body].concat();
                self.connection.write(&bytes).await;
            }
            (true, 0) if frame.fields.contains_key("nextBeginOffset") => self.has_message = true,
            (true, 0) if !frame.body.is_empty() => self.apply_members(&frame).await,
            _ => {}
        }
    }

    async fn apply_members(&mut self, response: &Frame) {
        let members = body(response)["consumerIdList"].clone();
        let is_listed = members.as_array().expect("a list").contains(&ID.into());
        self.omissions += u32::from(!is_listed);

        let is_busy = self.busy_reports.is_some_and(|reports| reports > 0);
        match (self.queue, is_listed) {
            (QueueState::Held | QueueState::Stopped, false) if is_busy => {
                self.queue = QueueState::Stopped;
            }
            (QueueState::Held | QueueState::Stopped, false) => {
                self.queue = QueueState::Dropped;
                self.send(heartbeat(ID, self.language)).await;
            }
            (QueueState::Dropped, true) => {
                self.queue = QueueState::Held;
                self.last_pull_timestamp += 1;
                self.send(waiting_pull()).await;
            }
            _ => {}
        }
    }

    fn report(&mut self, request: &Frame) -> Frame {
        let error = |code, remark: &str| Frame { remark: remark.to_owned(), ..Frame::new(code) };
        if self.language == "GO" && request.field("clientId") != Some(ID) {
            return error(1, "Can't find specified client instance of: another");
        }
        if self.fails_to_report {
            return error(0, "json marshal error: json: unsupported value: NaN");
        }

        self.reports += 1;
        self.last_pull_timestamp += u64::from(self.is_throttled);
        if self.queue == QueueState::Stopped {
            self.busy_reports = self.busy_reports.map(|reports| reports.saturating_sub(1));
        }

        let key = json!({ "brokerName": "broker-a", "queueId": 0, "topic": self.topic });
        let is_handling = self.queue == QueueState::Stopped && self.busy_reports > Some(0);
        let held = json!({
            "lastPullTimestamp": self.last_pull_timestamp,
            "commitOffset": self.offset,
            "locked": true,
            "droped": self.queue == QueueState::Stopped,
            "transactionMsgCount": u32::from(is_handling),
        });
        let mut entries = Vec::new();
        if self.queue != QueueState::Dropped {
            entries.push(format!("{key}:{held}"));
        }
        if self.has_work {
            let key = json!({ "brokerName": "broker-b", "queueId": 0, "topic": TOPIC });
            let held =
                json!({ "cachedMsgCount": 3, "cachedMsgMinOffset": 7, "cachedMsgMaxOffset": 9 });
            entries.push(format!("{key}:{held}"));
        }

        let table = entries.join(",");
        let properties = json!({
            "PROP_CONSUME_TYPE": "CONSUME_PASSIVELY",
            "PROP_CONSUMEORDERLY": self.busy_reports.is_some().to_string(),
        });
        Frame::new(0).with_body(format!(r#"{{"properties":{properties},"mqTable":{{{table}}}}}"#))
    }
}
