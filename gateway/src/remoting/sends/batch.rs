//! The sends of one lane that are stored together, and their responses.

use std::{fmt::Write as _, net::SocketAddr, sync::Arc};

use proto::{
    BrokerName, Queue, QueueId,
    remoting::{Frame, Ticket, properties},
};

use super::prepare::Prepared;
use crate::{
    auth::Access,
    remoting::{
        call::{Call, success},
        connection::Connection,
        permit::Permit,
    },
    status::remoting::Rejection,
};

/// A typical response, to size the buffer.
const RESPONSE_BYTES: usize = 300;

/// The sends of one connection to one queue, which keep their order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Lane {
    pub(super) connection: u64,
    pub(super) group: BrokerName,
    pub(super) queue: Queue,
    /// A call to a leader carries the permissions of one user.
    pub(super) user: String,
}

pub(super) struct PendingSend {
    pub(super) call: Call,
    pub(super) prepared: Prepared,
    pub(super) _permit: Permit,
}

pub(super) struct Batch {
    pub(super) lane: Lane,
    /// Its position among the lane's batches in rounds; 0 if it was in none.
    pub(super) sequence: u64,
    /// At least one.
    #[expect(clippy::vec_box, reason = "a send is large, and was boxed to move through its lane")]
    pub(super) sends: Vec<Box<PendingSend>>,
    pub(super) bytes: usize,
    /// Whether an attempt to store them ended with an unknown outcome.
    pub(super) maybe_stored: bool,
}

/// Where a send was stored.
pub(super) struct Receipt<'a> {
    pub(super) queue: QueueId,
    pub(super) offset: u64,
    pub(super) tickets: &'a [u64],
    pub(super) recall_handle: Option<&'a str>,
}

/// The responses to the stored sends of one connection, in one buffer.
pub(super) struct Responses {
    connection: Arc<Connection>,
    host: SocketAddr,
    template: Frame,
    scratch: String,
    encoded: Vec<u8>,
}

impl Responses {
    pub(super) fn new(batch: &Batch) -> Self {
        let call = &batch.sends[0].call;
        Self {
            connection: Arc::clone(&call.connection),
            host: call.store_host(&batch.lane.group),
            template: success().responding_to(0, call.frame.serialization),
            scratch: String::with_capacity(80),
            encoded: Vec::with_capacity(batch.sends.len() * RESPONSE_BYTES),
        }
    }

    pub(super) fn push(&mut self, send: &PendingSend, receipt: &Receipt<'_>) {
        let Call { frame, caller, .. } = &send.call;
        if let Some(Err(denial)) = caller.access.as_ref().map(Access::confirm) {
            return send.call.respond(Err(denial.into()));
        }
        send.call.record_success();
        if frame.is_one_way() {
            return;
        }
        let text = &mut self.scratch;
        text.clear();
        // Writing to a string cannot fail.
        let _ = write!(text, "{},{}", receipt.queue.0, receipt.offset);
        for bits in receipt.tickets {
            text.push(',');
            Ticket::push_message_id(text, self.host, *bits);
        }
        let mut parts = text.splitn(3, ',');
        let mut fields = [
            (properties::REGION, properties::DEFAULT_REGION),
            (properties::TRACE_ON, "true"),
            ("queueId", parts.next().unwrap_or_default()),
            ("queueOffset", parts.next().unwrap_or_default()),
            ("msgId", parts.next().unwrap_or_default()),
            ("transactionId", send.prepared.content.id().unwrap_or_default()),
            ("recallHandle", receipt.recall_handle.unwrap_or_default()),
        ];
        // Absent fields go to the end, and are left out.
        fields.sort_by_key(|(_, value)| value.is_empty());
        let present = &fields[..fields.partition_point(|(_, value)| !value.is_empty())];
        (self.template.opaque, self.template.serialization) = (frame.opaque, frame.serialization);
        if let Err(too_large) = self.template.append_head(present, &mut self.encoded) {
            send.call.respond(Err(Rejection::failed(too_large)));
        }
    }

    pub(super) fn send(self) {
        if !self.encoded.is_empty() {
            self.connection.send_encoded(self.encoded);
        }
    }
}
