//! Turns receipts into the responses of both protocols.

use proto::{
    BrokerName, Queue, QueueId, QueueOffset, RecallHandle, Timestamp, Topic, TransactionId, classic,
};

use super::SendOps;
use super::submission::Receipt;
use crate::machine::{Location, TimerId};
use crate::operations::messages::Sent;
use crate::replica::Error;

pub(crate) type SendOutcome = Result<StoredSend, Error>;

/// The result of a classic send.
pub(crate) struct StoredSend {
    pub(crate) result: classic::SendResult,
    /// The queue that it went to.
    pub(crate) queue: QueueId,
    /// The broker group of each ticket; empty if all are of this one.
    pub(crate) brokers: Vec<BrokerName>,
}

/// The parts of a classic send that its response needs. A plain send has none.
#[derive(Default)]
pub(super) struct SendDetails {
    /// The id and the send id of its first message.
    pub(super) message_id: String,
    pub(super) send_id: Option<u128>,
    /// Its relative delay counts from this time.
    pub(super) scheduled_at: Timestamp,
    /// Set if it goes to this dead-letter topic, instead of the retry topic that it names.
    pub(super) dead_letters: Option<Topic>,
}

impl SendOps {
    /// The response for one message. A repeat gets that of the first message.
    pub(super) fn sent(
        &self,
        topic: &Topic,
        own_id: String,
        receipt: &Receipt,
    ) -> Result<Sent, Error> {
        let message_id =
            receipt.repeat.as_ref().map_or(own_id, |repeat| repeat.first_message_id.clone());
        let mut sent = Sent { message_id, offset: None, transaction: None, recall: None };

        match receipt.location {
            Location::Queue(_, offset) => sent.offset = Some(offset),
            Location::Half(number) => {
                sent.transaction = Some(TransactionId { broker: self.broker_of(receipt), number });
            }
            Location::Timer(TimerId { due, number }) => {
                let broker = self.broker_of(receipt);
                let message_id = sent.message_id.parse()?;
                sent.recall =
                    Some(RecallHandle { broker, topic: topic.clone(), due, number, message_id });
            }
        }
        Ok(sent)
    }

    fn broker_of(&self, receipt: &Receipt) -> BrokerName {
        receipt.elsewhere().map_or(self.replica.name(), |(broker, _)| broker).clone()
    }

    /// The response to a classic send to `queue`. `ticket_in_queue` saves most sends a read of the state.
    pub(super) fn classic_response(
        &self,
        queue: &Queue,
        ticket_in_queue: &impl Fn(QueueOffset) -> u64,
        details: SendDetails,
        receipts: &[Receipt],
    ) -> SendOutcome {
        let result = classic::SendResult::default();
        let mut stored = StoredSend { result, queue: queue.id, brokers: Vec::new() };
        let first = &receipts[0];
        if let Some(topic) = &details.dead_letters {
            stored.result.tickets =
                vec![self.view.read(|state| state.ticket_of(topic, first.location))];
            return Ok(stored);
        }

        let ticket = |receipt: &Receipt| match (receipt.elsewhere(), receipt.location) {
            (Some((_, ticket)), _) => *ticket,
            (None, Location::Queue(id, offset)) if id == queue.id => ticket_in_queue(offset),
            (None, location) => self.view.read(|state| state.ticket_of(&queue.topic, location)),
        };
        stored.result.tickets = receipts.iter().map(ticket).collect();
        if receipts.iter().any(|receipt| receipt.elsewhere().is_some()) {
            stored.brokers = receipts.iter().map(|receipt| self.broker_of(receipt)).collect();
        }

        match first.location {
            Location::Queue(id, offset) => {
                stored.queue = id;
                stored.result.offset = offset.0;
            }
            Location::Timer(timer) => {
                stored.result.recall_handle =
                    self.recall_handle(&queue.topic, details, first, timer)?;
            }
            Location::Half(_) => {}
        }
        Ok(stored)
    }

    fn recall_handle(
        &self,
        topic: &Topic,
        details: SendDetails,
        receipt: &Receipt,
        timer: TimerId,
    ) -> Result<String, Error> {
        let mut handle =
            self.sent(topic, details.message_id, receipt)?.recall.expect("it has a timer");

        // An access point's retry has counted a relative delay again, so its time is not the timer's.
        if let (Some(send_id), None) = (details.send_id, &receipt.repeat) {
            let delay = timer.due.since(details.scheduled_at);
            let due = self.view.read(|state| state.first_due(send_id, timer, delay));
            // The message is stored, so a failure here must not read as a refusal.
            handle.due = due.map_err(|_| Error::Unknown)?;
        }
        Ok(handle.to_string())
    }
}
