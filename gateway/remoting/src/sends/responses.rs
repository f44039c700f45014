//! Turns the leader's results into the responses to sends.

use std::{fmt::Write as _, net::SocketAddr, sync::Arc};

use gateway_core::status::remoting::Rejection;
use proto::{
    classic::SendResult,
    remoting::{Frame, Ticket, properties, recall},
};

use super::batch::{Batch, PendingSend};
use crate::{call::success, connection::Connection};

/// A typical response, to size the buffer.
const RESPONSE_BYTES: usize = 300;

/// The responses to the stored sends of one connection and broker group, in one buffer.
pub(super) struct Responses {
    connection: Arc<Connection>,
    host: SocketAddr,
    template: Frame,
    scratch: String,
    encoded: Vec<u8>,
}

impl Responses {
    /// With room for this many `sends`.
    pub(super) fn new(batch: &Batch, sends: usize) -> Self {
        let call = batch.first_call();
        Self {
            connection: Arc::clone(&call.connection),
            host: call.store_host(&batch.lane.group),
            template: success().responding_to(0, call.frame.serialization),
            scratch: String::with_capacity(80),
            encoded: Vec::with_capacity(sends * RESPONSE_BYTES),
        }
    }

    /// Adds the response to a send of the batch that went to this queue. A refusal is sent at once.
    pub(super) fn push(
        &mut self,
        batch: &Batch,
        send: &PendingSend,
        queue_id: u32,
        result: &mut SendResult,
    ) {
        if let Err(rejection) = Rejection::check_send(result.status.take()) {
            return batch.refuse(send, rejection);
        }
        let host = self.host;
        self.push_stored(send, queue_id, result, result.tickets.iter().map(|bits| (host, *bits)));
    }

    /// Adds the response to a stored send. `tickets` has the store host of each.
    pub(super) fn push_stored(
        &mut self,
        send: &PendingSend,
        queue_id: u32,
        result: &SendResult,
        tickets: impl Iterator<Item = (SocketAddr, u64)>,
    ) {
        // It is stored, so it succeeds even if its user has lost the permission since.
        send.call.record_success();
        if send.call.frame.is_one_way() {
            return;
        }
        let text = &mut self.scratch;
        text.clear();
        // Writing to a string cannot fail.
        let _ = write!(text, "{queue_id},{}", result.offset);
        for (host, bits) in tickets {
            text.push(',');
            Ticket::push_message_id(text, host, bits);
        }
        let handle = Some(&result.recall_handle).filter(|text| !text.is_empty());
        let handle = handle.and_then(|text| Some(recall::encode(&text.parse().ok()?)));
        let mut parts = text.splitn(3, ',');
        let mut fields = [
            (properties::REGION, properties::DEFAULT_REGION),
            (properties::TRACE_ON, "true"),
            ("queueId", parts.next().unwrap_or_default()),
            ("queueOffset", parts.next().unwrap_or_default()),
            ("msgId", parts.next().unwrap_or_default()),
            ("transactionId", send.prepared.content.id().unwrap_or_default()),
            ("recallHandle", handle.as_deref().unwrap_or_default()),
        ];
        // Absent fields go to the end, and are left out.
        fields.sort_by_key(|(_, value)| value.is_empty());
        let present = &fields[..fields.partition_point(|(_, value)| !value.is_empty())];
        self.template.opaque = send.call.frame.opaque;
        self.template.serialization = send.call.frame.serialization;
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
