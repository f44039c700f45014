//! The gRPC calls of the load, to the leader of the moment.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jepsen::client::message::timestamp;
use proto::Timestamp;
use proto::admin::{self, change_request::Change};
use proto::v2::{self, MessageType, TransactionResolution};
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc, duration, resource};

/// Shorter than a step of the clock, so a message that is not acknowledged comes again after one.
const INVISIBLE: Duration = Duration::from_hours(1);
const POLL: Duration = Duration::from_secs(20);

pub(super) struct Calls {
    pub(super) rpc: Rpc,
    /// Log time.
    now: Timestamp,
}

impl Calls {
    pub(super) fn new(rpc: Rpc, now: Timestamp) -> Self {
        Self { rpc, now }
    }

    /// The same with a connection and a client id of its own.
    pub(super) fn apart(&self, client_id: &str) -> Self {
        Self { rpc: self.rpc.apart(client_id), now: self.now }
    }

    pub(super) async fn create_topic(&self, name: &str, accepts: &[MessageType]) -> Result<()> {
        let config = admin::TopicConfig {
            topic: name.to_owned(),
            queues: 4,
            permission: v2::Permission::ReadWrite.into(),
            accepts: accepts.iter().map(|kind| i32::from(*kind)).collect(),
        };
        let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
        let error = self.rpc.admin().put_topic(request).await?.into_inner().error;
        ensure!(error.is_none(), "create {name}: {error:?}");
        Ok(())
    }

    pub(super) async fn change(&self, change: Change) -> Result<()> {
        let request = admin::ChangeRequest { change: Some(change.clone()) };
        let error = self.rpc.admin().change(request).await?.into_inner().error;
        ensure!(error.is_none(), "{change:?}: {error:?}");
        Ok(())
    }

    /// Sends a message with a key. A delayed one is due in the next step, a half message stays
    /// open, and a lite one goes to a new lite topic.
    pub(super) async fn send(&self, topic: &str, kind: MessageType) -> Result<v2::SendResultEntry> {
        let number = jepsen::Message::new(rand::random(), rand::random());
        let mut message = normal_message(topic, number, vec![b'x'; 100].into());
        let system = message.system_properties.get_or_insert_default();
        system.message_type = kind.into();
        system.keys = vec![format!("order-{}", system.message_id)];
        match kind {
            MessageType::Delay => {
                system.delivery_timestamp = Some(timestamp(self.now.plus(INVISIBLE).0));
            }
            MessageType::Lite => system.lite_topic = Some(system.message_id.clone()),
            _ => {}
        }
        Ok(self.rpc.send(&[message], DEADLINE).await?.remove(0))
    }

    pub(super) async fn send_committed(&self, topic: &str) -> Result<v2::SendResultEntry> {
        let sent = self.send(topic, MessageType::Transaction).await?;
        self.rpc
            .end_transaction(topic, &sent.transaction_id, TransactionResolution::Commit)
            .await?;
        Ok(sent)
    }

    /// Waits for the next message.
    pub(super) async fn receive(&self, group: &str, topic: &str) -> Result<v2::SystemProperties> {
        let request = v2::ReceiveMessageRequest {
            group: Some(resource(group)),
            message_queue: self.rpc.query_route(topic).await?.pop(),
            batch_size: 1,
            invisible_duration: Some(duration(INVISIBLE)),
            ..Default::default()
        };
        let message = self.rpc.receive(request, POLL).await?.pop();
        let properties = message.and_then(|message| message.system_properties);
        Ok(*properties.with_context(|| format!("the message of {topic} never came"))?)
    }
}

pub(super) fn ack_entry(received: &v2::SystemProperties) -> v2::AckMessageEntry {
    v2::AckMessageEntry {
        message_id: received.message_id.clone(),
        receipt_handle: received.receipt_handle.clone().unwrap_or_default(),
        ..Default::default()
    }
}
