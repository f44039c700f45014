//! Simulated consumers, which receive messages, ack most of them and commit offsets.

use std::time::Instant;

use broker::command::{
    Ack, AckOutcome, ChangeInvisible, Command, CommitOffset, Granted, Handle, Outcome, Pick, Pop,
    Redelivery,
};
use jepsen::history::{Answer, Call, Delivery, Message};
use proto::{ConsumerGroup, QueueId, QueueOffset};
use raft::ProposeError;

use crate::clients::{Clients, PATIENCE};
use crate::deliveries::Deliveries;
use crate::recorder::Asked;

/// Who reads by offset and commits.
const PULLS: &str = "billing";
/// New messages and repeated ones of one request.
pub(crate) const MOST: usize = 8;
/// For how long a message is with one consumer, in ms of log time.
pub(crate) const INVISIBLE_MS: std::ops::Range<u64> = 20..500;

impl Clients {
    pub(crate) async fn consume(self) {
        loop {
            self.pause().await;
            if !self.consumes() {
                continue;
            }
            let queue = QueueId(rand::random_range(0..self.world.plan.queues));
            if rand::random_ratio(1, 4) {
                self.commit(queue).await;
            } else {
                self.take(queue).await;
            }
        }
    }

    /// Asks for what is new and for what was not acked in time, as a leader does for a consumer.
    async fn take(&self, queue: QueueId) {
        let group = self.world.deliveries.group();
        let now = self.now();
        let pick = {
            let state = self.state.read();
            let from = state.next_offset(&group, &self.topic, queue);
            let end = state.topic(&self.topic).and_then(|topic| topic.offsets(queue));
            let to =
                end.map_or(from, |held| held.end.min(QueueOffset(from.0 + MOST as u64)).max(from));
            let due = state.due(&group, &self.topic, Some(queue), now, MOST);
            let again = due.iter().map(|d| Redelivery { offset: d.offset, delivery: d.delivery });
            let fresh = (from.0..to.0).map(QueueOffset).collect();
            Pick { queue, from, to, fresh, again: again.collect() }
        };
        if pick.fresh.is_empty() && pick.again.is_empty() {
            return;
        }
        let invisible_ms = rand::random_range(INVISIBLE_MS);
        let pop = Pop {
            group,
            topic: self.topic.clone(),
            client: "a-consumer".parse().expect("a valid id"),
            auto_renew: false,
            invisible_ms,
            picks: vec![pick],
        };
        self.receive(&self.world.deliveries, queue, invisible_ms, &Command::Pop(pop)).await;
    }

    /// Is given messages of a queue, and deals with them: now, later or not at all.
    pub(crate) async fn receive(
        &self,
        deliveries: &Deliveries,
        queue: QueueId,
        invisible_ms: u64,
        pop: &Command,
    ) {
        let (asked, recorder) = (deliveries.turn(), &self.world.recorder);
        let receive = recorder.asks(Call::Receive {
            group: deliveries.name.to_owned(),
            key: queue.0,
            invisible_ms,
            wait_ms: 0,
            attempt_id: None,
        });
        match self.propose(pop).await {
            Ok(Outcome::Popped { granted }) => {
                let mut read = self.read_granted(granted);
                read.iter().for_each(|(one, id)| deliveries.given(one, *id, asked));
                let answer = read.iter().map(|(one, id)| delivery(one, *id)).collect();
                recorder.answered(receive, Answer::Receive { deliveries: answer, corrupt: vec![] });
                if self.world.plan.promises
                    && rand::random_ratio(1, 8)
                    && let Some((one, id)) = read.pop()
                {
                    self.change_invisible(deliveries, &one, id).await;
                }
                // Some consumers die with what they hold.
                if rand::random_ratio(4, 5) {
                    self.ack(deliveries, &read).await;
                }
            }
            Ok(Outcome::Rejected(_)) => {}
            Ok(other) => {
                let what = format_args!("a request for messages is answered with {other:?}");
                self.world.journal.violated(what);
            }
            // What was given to nobody comes again.
            Err(_) => {}
        }
    }

    /// With the messages themselves, up to one that cannot be read: order allows nothing behind it.
    fn read_granted(&self, granted: Vec<Granted>) -> Vec<(Granted, Message)> {
        let read = |one: Granted| {
            // Of a queue that begins later, this is another one.
            let (offset, serial) = self.page(one.queue.0, one.offset.0, 1).pop()?;
            (offset == one.offset.0).then_some((one, Message(serial)))
        };
        granted.into_iter().map_while(read).collect()
    }

    /// Gives a message back, or asks for another end of its time.
    async fn change_invisible(&self, deliveries: &Deliveries, one: &Granted, id: Message) {
        let invisible_ms = if rand::random() { 0 } else { rand::random_range(INVISIBLE_MS) };
        let (recorder, group) = (&self.world.recorder, deliveries.name.to_owned());
        let receipt = delivery(one, id).handle;
        let asked =
            recorder.asks(Call::ChangeInvisible { group, id, handle: receipt, invisible_ms });
        // It may come back as soon as this is done, which nobody may ever hear.
        deliveries.given_back(one, id);
        let change = ChangeInvisible {
            group: deliveries.group(),
            topic: self.topic.clone(),
            handle: handle(one),
            invisible_ms,
        };
        match self.propose(&Command::ChangeInvisible(change)).await {
            Ok(Outcome::InvisibleChanged { due }) => {
                recorder.answered(asked, Answer::ChangeInvisible { handle: receipt });
                deliveries.held(&Granted { due, ..*one }, id);
            }
            // The delivery has ended, at its old end.
            Ok(Outcome::Rejected(_)) => {
                recorder.refused(asked);
                deliveries.held(one, id);
            }
            Ok(other) => {
                let what = format_args!("more time is answered with {other:?}");
                self.world.journal.violated(what);
            }
            Err(error) => {
                recorder.without_outcome(asked, &error);
                if error != ProposeError::Unknown {
                    deliveries.held(one, id);
                }
            }
        }
    }

    async fn ack(&self, deliveries: &Deliveries, granted: &[(Granted, Message)]) {
        let handles = granted.iter().map(|(one, _)| handle(one)).collect();
        let recorder = &self.world.recorder;
        let ask = |(one, id): &(Granted, Message)| {
            let (id, handle) = (*id, delivery(one, *id).handle);
            recorder.asks(Call::Ack { group: deliveries.name.to_owned(), id, handle })
        };
        let asked: Vec<Asked> = granted.iter().map(ask).collect();
        granted.iter().for_each(|(one, id)| deliveries.acks(one, *id));
        let ack = Ack { group: deliveries.group(), topic: self.topic.clone(), handles };
        match self.propose(&Command::Ack(ack)).await {
            Ok(Outcome::Acked(outcomes)) => {
                for (((one, id), asked), outcome) in granted.iter().zip(asked).zip(outcomes) {
                    if outcome == AckOutcome::Acked {
                        recorder.answered(asked, Answer::Ack {});
                        deliveries.acked(one);
                    } else {
                        recorder.refused(asked);
                        deliveries.not_acked(one, *id);
                    }
                }
            }
            Ok(other) => {
                let what = format_args!("an ack is answered with {other:?}");
                self.world.journal.violated(what);
            }
            Err(error) => {
                asked.into_iter().for_each(|asked| recorder.without_outcome(asked, &error));
                if error != ProposeError::Unknown {
                    granted.iter().for_each(|(one, id)| deliveries.not_acked(one, *id));
                }
            }
        }
    }

    /// Commits an offset. What was committed before stays so, for whoever asks.
    async fn commit(&self, queue: QueueId) {
        let deliveries = &self.world.deliveries;
        let group: ConsumerGroup = PULLS.parse().expect("a valid name");
        let known = deliveries.commit(queue.0);
        if self.group().read_barrier(Instant::now() + PATIENCE).await.is_err() {
            return;
        }
        let Some(progress) = self.state.read().progress(&group, &self.topic, queue) else { return };
        if progress.committed.0 < known {
            let (queue, at) = (queue.0, progress.committed);
            let what = format_args!("queue {queue} was committed up to {known}, and is up to {at}");
            self.world.journal.violated(what);
        }
        let offset = QueueOffset(rand::random_range(progress.committed.0..=progress.max.0));
        let commit = CommitOffset { group, topic: self.topic.clone(), queue, offset };
        if let Ok(Outcome::OffsetCommitted { offset }) =
            self.propose(&Command::CommitOffset(commit)).await
        {
            deliveries.committed(queue.0, offset.0);
        }
    }
}

fn handle(one: &Granted) -> Handle {
    Handle { queue: one.queue, offset: one.offset, delivery: one.delivery }
}

/// A delivery as histories have it. No log of a simulation is long enough for its numbers to meet.
fn delivery(granted: &Granted, id: Message) -> Delivery {
    let handle = id.0 << 32 | granted.delivery & 0xffff_ffff;
    Delivery { id, offset: Some(granted.offset.0), key: None, handle, attempt: granted.attempt }
}
