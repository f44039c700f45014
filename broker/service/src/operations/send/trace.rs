//! Adds the trace events of sends.

use proto::queues::is_internal;
use proto::trace::Summary;

use super::SendOps;
use super::submission::{self, Incoming, Receipt, Receipts, Source, Submission};
use crate::machine::Location;
use crate::machine::base::trace::{Event, Kind, SentMessage, Subject};
use crate::replica::Error;

/// The events of the traced messages of some submissions, before their results are known.
pub(super) struct TracedSends(Vec<TracedSend>);

struct TracedSend {
    submission: usize,
    message: usize,
    event: Event,
}

impl SendOps {
    pub(super) fn begin_traces(
        &self,
        submissions: &[Result<Submission<'_>, Error>],
    ) -> TracedSends {
        let mut traced = Vec::new();

        for (submission_index, submission) in submissions.iter().enumerate() {
            let Ok(submission) = submission else { continue };
            if !submission.target.is_traced {
                continue;
            }

            for (message, incoming) in submission.messages.iter().enumerate() {
                let Some(event) = self.send_event(submission, incoming) else { continue };
                traced.push(TracedSend { submission: submission_index, message, event });
            }
        }
        TracedSends(traced)
    }

    /// A failed send leaves no event: its producer knows, or its access point repeats it.
    pub(super) fn end_traces(&self, TracedSends(traced): TracedSends, results: &[Receipts]) {
        if traced.is_empty() {
            return;
        }
        let now = self.view.now();

        for TracedSend { submission, message, mut event } in traced {
            let Ok(receipts) = &results[submission] else { continue };
            if !is_internal(&event.topic) {
                event.elapsed_ms = now.0.saturating_sub(event.time.0);
                add_receipt(&mut event, &receipts[message]);
            }
            self.view.traces().add(event);
        }
    }

    fn send_event(&self, submission: &Submission<'_>, incoming: &Incoming) -> Option<Event> {
        let summary = Summary::of(incoming.message.bytes.clone())?;
        let failed_attempts = summary.reconsume_times;
        let address = self.address_of(submission).unwrap_or_else(|| summary.born_host.clone());
        let sent = SentMessage { summary, address, entry: None, first_message_id: String::new() };

        let topic = &submission.target.topic;
        let mut event = Event::new(Kind::Sent, self.view.now(), topic, Subject::Sent(sent.into()));
        event.client.clone_from(&submission.client);
        if submission.source == Source::Import {
            event.detail = "imported";
        }

        // A classic consumer may send a failed message to its retry topic, like a producer.
        if let Some(group) = proto::remoting::retrying_group(topic) {
            let is_last = matches!(incoming.kind, submission::Kind::DeadLetter { .. });
            event.kind = if is_last { Kind::DeadLettered } else { Kind::Retry };
            event.group = Some(group);
            event.attempt = failed_attempts;
            event.due = incoming.due;
        }
        Some(event)
    }

    /// A gRPC producer writes the born host itself, but its access point has seen the real address.
    fn address_of(&self, submission: &Submission<'_>) -> Option<String> {
        let is_grpc = matches!(submission.source, Source::Grpc { .. });
        let client = submission.client.as_ref().filter(|_| is_grpc)?;

        let address = self.clients.registry().get(client.as_str())?.address.clone();
        (!address.is_empty()).then_some(address)
    }
}

fn add_receipt(event: &mut Event, receipt: &Receipt) {
    let Subject::Sent(sent) = &mut event.subject else { return };

    if let Some(repeat) = &receipt.repeat {
        event.kind = Kind::Repeated;
        sent.first_message_id.clone_from(&repeat.first_message_id);
        if repeat.is_conflict {
            event.detail = "its content differs from the first message's";
        }
        return;
    }

    match receipt.location {
        Location::Queue(queue, offset) => sent.entry = Some((queue, offset)),
        Location::Timer(timer) => {
            event.kind = Kind::SentDelayed;
            event.delivery = timer.number;
            event.due = timer.due;
        }
        Location::Half(number) => {
            event.kind = Kind::SentHalf;
            event.delivery = number;
        }
    }
}
