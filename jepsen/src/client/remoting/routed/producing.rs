//! The requests of a classic producer: sends, recalls and transactions.

use bytes::Bytes;
use futures::future::join_all;
use proto::clock::wall_now;
use proto::remoting::{Frame, Ticket, properties};
use serde_json::json;

use super::{Receipt, Routed};
use crate::client::Failure;
use crate::client::remoting::{
    END_TRANSACTION, HEARTBEAT, PREPARED, PRODUCER_GROUP, SEND, SEND_BATCH, malformed,
    push_to_batch, text, with_resolution,
};
use crate::history::{Message, Queue, Resolution};

const RECALL: i32 = 370;

impl Routed {
    pub(crate) async fn send(
        &mut self,
        queue: &Queue,
        id: Message,
        body: Bytes,
    ) -> Result<(), Failure> {
        self.send_with(queue, &text(id, &[]), body).await.map(drop)
    }

    /// Sends a message with these encoded properties.
    pub(crate) async fn send_with(
        &mut self,
        queue: &Queue,
        text: &str,
        body: Bytes,
    ) -> Result<Receipt, Failure> {
        let request = sending(SEND, queue).with("i", text).with_body(body);
        let response = self.call(queue, request, &[]).await?;

        let recall_handle = response.field("recallHandle").unwrap_or_default().to_owned();
        Ok(Receipt { recall_handle, ..Receipt::default() })
    }

    /// Sends a batch of one message.
    pub(crate) async fn send_batch(
        &mut self,
        queue: &Queue,
        text: &str,
        body: &[u8],
    ) -> Result<Receipt, Failure> {
        let mut batch = Vec::new();
        push_to_batch(&mut batch, body, text);

        self.call(queue, sending(SEND_BATCH, queue).with_body(batch), &[]).await?;
        Ok(Receipt::default())
    }

    pub(crate) async fn send_half(
        &mut self,
        queue: &Queue,
        mut text: String,
        body: Bytes,
    ) -> Result<Receipt, Failure> {
        properties::push(&mut text, properties::TRANSACTION, "true");
        properties::push(&mut text, properties::PRODUCER_GROUP, PRODUCER_GROUP);
        let request = sending(SEND, queue).with("f", PREPARED).with("i", text).with_body(body);
        let response = self.call(queue, request, &[]).await?;

        let ticket = response.field("msgId").and_then(Ticket::bits_in);
        let transaction = ticket.ok_or_else(|| malformed("msgId"))?.to_string();
        Ok(Receipt { transaction, ..Receipt::default() })
    }

    /// The broker group of `queue` passes the request on if another one has the half message.
    pub(crate) async fn end_transaction(
        &mut self,
        queue: &Queue,
        message_id: &str,
        transaction: &str,
        resolution: Resolution,
    ) -> Result<(), Failure> {
        let request = Frame::new(END_TRANSACTION)
            .with("topic", &queue.topic)
            .with("bname", &queue.broker)
            .with("commitLogOffset", transaction)
            .with("msgId", message_id);
        self.call(queue, with_resolution(request, resolution), &[]).await.map(drop)
    }

    pub(crate) async fn recall(&mut self, queue: &Queue, handle: &str) -> Result<(), Failure> {
        let request = Frame::new(RECALL).with("topic", &queue.topic).with("recallHandle", handle);
        self.call(queue, request, &[]).await.map(drop)
    }

    /// Joins the producer group in every broker group of the topic, to get transaction checks.
    pub(crate) async fn join_producers(&mut self, topic: &str) -> Result<(), Failure> {
        let producers = json!([{ "groupName": PRODUCER_GROUP }]);
        let body = json!({ "clientID": self.id, "producerDataSet": producers }).to_string();

        self.route(topic).await?;
        let heartbeats = self.masters.values().map(|master| {
            self.connections.ok(*master, Frame::new(HEARTBEAT).with_body(body.clone()))
        });
        join_all(heartbeats).await.into_iter().try_for_each(|response| response.map(drop))
    }
}

/// The header of a send, whose fields have one letter.
fn sending(code: i32, queue: &Queue) -> Frame {
    Frame::new(code)
        .with("a", PRODUCER_GROUP)
        .with("b", &queue.topic)
        .with("e", queue.id)
        .with("g", wall_now().0)
        .with("n", &queue.broker)
}
