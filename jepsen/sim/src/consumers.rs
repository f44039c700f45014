//! Simulated consumers, which receive messages, ack most of them and commit offsets.

use broker_state::machine::{
    Ack, AckOutcome, ChangeInvisible, Command, CommitOffset, Granted, Handle, Outcome, Pick, Pop,
    Redelivery,
};
use jepsen::history::{Call, Delivery, Message, Response};
use proto::{ConsumerGroup, QueueId, QueueOffset};
use raft::ProposeError;

use crate::clients::Clients;
use crate::deliveries::Deliveries;
use crate::recorder::Invocation;

/// The consumer group that commits offsets.
const PULL_GROUP: &str = "billing";
/// Maximum new messages per receive, and maximum redeliveries.
pub(crate) const BATCH: usize = 8;
/// The range of invisible durations, in log time.
pub(crate) const INVISIBLE_MS: std::ops::Range<u64> = 20..500;

impl Clients {
    pub(crate) async fn consume(self) {
        loop {
            self.pause().await;
            if !self.should_consume() {
                continue;
            }
            let queue = QueueId(rand::random_range(0..self.world.plan.queues));
            if rand::random_ratio(1, 4) {
                self.commit(queue).await;
            } else {
                self.pop(queue).await;
            }
        }
    }

    /// Pops new and timed-out messages, as a leader does for a consumer.
    async fn pop(&self, queue: QueueId) {
        let group = self.world.deliveries.group();
        let now = self.now();
        let pick = {
            let state = self.state.read();
            let from = state.next_offset(&group, &self.topic, queue);
            let stored = state.topic(&self.topic).and_then(|topic| topic.offsets(queue));
            let limit = QueueOffset(from.0 + BATCH as u64);
            let to = stored.map_or(from, |stored| stored.end.min(limit).max(from));
            let due = state.due(&group, &self.topic, Some(queue), now, BATCH);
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

    /// Proposes a pop, and then acks, extends, releases or abandons the delivered messages.
    pub(crate) async fn receive(
        &self,
        deliveries: &Deliveries,
        queue: QueueId,
        invisible_ms: u64,
        pop: &Command,
    ) {
        let acks_before = deliveries.ack_count();
        let recorder = &self.world.recorder;
        let receive = recorder.invoke(Call::Receive {
            group: deliveries.name.to_owned(),
            key: queue.0,
            invisible_ms,
            wait_ms: 0,
            attempt_id: None,
        });
        match self.propose(pop).await {
            Ok(Outcome::Popped { granted }) => {
                let mut read = self.read_granted(granted);
                read.iter().for_each(|(grant, id)| deliveries.delivered(grant, *id, acks_before));
                let answer = read.iter().map(|(grant, id)| delivery(grant, *id)).collect();
                recorder.ok(receive, Response::Receive { deliveries: answer, corrupt: vec![] });
                if self.world.plan.all_message_types
                    && rand::random_ratio(1, 8)
                    && let Some((grant, id)) = read.pop()
                {
                    self.change_invisible(deliveries, &grant, id).await;
                }
                // Some consumers crash without acking.
                if rand::random_ratio(4, 5) {
                    self.ack(deliveries, &read).await;
                }
            }
            Ok(Outcome::Rejected(_)) => {}
            Ok(other) => self.unexpected("a receive", &other),
            // If the pop was applied, its messages are redelivered.
            Err(_) => {}
        }
    }

    /// Reads the delivered messages. Stops at the first unreadable one, to preserve order.
    fn read_granted(&self, granted: Vec<Granted>) -> Vec<(Granted, Message)> {
        let read = |grant: Granted| {
            // If the message has expired, the read returns a later one.
            let (offset, serial) = self.read_batch(grant.queue.0, grant.offset.0, 1).pop()?;
            (offset == grant.offset.0).then_some((grant, Message(serial)))
        };
        granted.into_iter().map_while(read).collect()
    }

    /// Releases a message, or changes its invisible duration.
    async fn change_invisible(&self, deliveries: &Deliveries, grant: &Granted, id: Message) {
        let invisible_ms = if rand::random() { 0 } else { rand::random_range(INVISIBLE_MS) };
        let recorder = &self.world.recorder;
        let group = deliveries.name.to_owned();
        let receipt = delivery(grant, id).handle;
        let invocation =
            recorder.invoke(Call::ChangeInvisible { group, id, handle: receipt, invisible_ms });
        // It may be redelivered as soon as the change is applied, even if the response is lost.
        deliveries.released(grant, id);
        let change = ChangeInvisible {
            group: deliveries.group(),
            topic: self.topic.clone(),
            handle: handle(grant),
            invisible_ms,
        };
        match self.propose(&Command::ChangeInvisible(change)).await {
            Ok(Outcome::InvisibleChanged { due }) => {
                recorder.ok(invocation, Response::ChangeInvisible { handle: receipt });
                deliveries.leased(&Granted { due, ..*grant }, id);
            }
            // The lease has already ended at its original due time.
            Ok(Outcome::Rejected(_)) => {
                recorder.fail(invocation);
                deliveries.leased(grant, id);
            }
            Ok(other) => self.unexpected("ChangeInvisible", &other),
            Err(error) => {
                recorder.proposal_failed(invocation, &error);
                if error != ProposeError::Unknown {
                    deliveries.leased(grant, id);
                }
            }
        }
    }

    async fn ack(&self, deliveries: &Deliveries, granted: &[(Granted, Message)]) {
        let handles = granted.iter().map(|(grant, _)| handle(grant)).collect();
        let recorder = &self.world.recorder;
        let invoke = |(grant, id): &(Granted, Message)| {
            let id = *id;
            let handle = delivery(grant, id).handle;
            recorder.invoke(Call::Ack { group: deliveries.name.to_owned(), id, handle })
        };
        let acks: Vec<Invocation> = granted.iter().map(invoke).collect();
        granted.iter().for_each(|(grant, id)| deliveries.ack_started(grant, *id));
        let ack = Ack { group: deliveries.group(), topic: self.topic.clone(), handles };
        match self.propose(&Command::Ack(ack)).await {
            Ok(Outcome::Acked(outcomes)) => {
                for (((grant, id), ack), outcome) in granted.iter().zip(acks).zip(outcomes) {
                    if outcome == AckOutcome::Acked {
                        recorder.ok(ack, Response::Ack {});
                        deliveries.acked(grant);
                    } else {
                        recorder.fail(ack);
                        deliveries.not_acked(grant, *id);
                    }
                }
            }
            Ok(other) => self.unexpected("an ack", &other),
            Err(error) => {
                acks.into_iter().for_each(|ack| recorder.proposal_failed(ack, &error));
                if error != ProposeError::Unknown {
                    granted.iter().for_each(|(grant, id)| deliveries.not_acked(grant, *id));
                }
            }
        }
    }

    /// Checks that no confirmed commit was lost, and commits an offset.
    async fn commit(&self, queue: QueueId) {
        let deliveries = &self.world.deliveries;
        let group: ConsumerGroup = PULL_GROUP.parse().expect("a valid name");
        let known = deliveries.min_committed(queue.0);
        if !self.read_barrier().await {
            return;
        }
        let Some(progress) = self.state.read().progress(&group, &self.topic, queue) else { return };
        if progress.committed.0 < known {
            let queue = queue.0;
            let at = progress.committed;
            let violation = format_args!("the commit of queue {queue} fell from {known} to {at}");
            self.world.journal.violated(violation);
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

fn handle(grant: &Granted) -> Handle {
    Handle { queue: grant.queue, offset: grant.offset, delivery: grant.delivery }
}

/// The history's form of a delivery. A simulation is too short for its handles to collide.
fn delivery(granted: &Granted, id: Message) -> Delivery {
    let handle = id.0 << 32 | granted.delivery & 0xffff_ffff;
    Delivery { id, offset: Some(granted.offset.0), key: None, handle, attempt: granted.attempt }
}
