//! The FIFO receive path: reads unknown message groups, plans a batch and proposes it.
//!
//! The message group is stored only in the message, in the log. It is read without holding a lock
//! and cached by log position, which is never reused.

use std::{future::poll_fn, sync::Arc, task::Poll as Ready};

use commitlog::position::LogOffset;
use gateway::off_thread;
use proto::{Filter, QueueId, clock::millis, tag_hash, v2};

use crate::ops::{Broker, Poll, Taking, view::View};
use crate::{
    Error,
    command::{Command, FifoPick, PopFifo},
    delivery::{
        Lane, Marked, Marks, Place,
        plan::{Looked, Plan, Skipped, plan_in_order},
    },
    filter::Sieve,
};

/// Maximum rounds of reading before a call proposes the messages it has found.
const ROUNDS: usize = 32;

/// The block of a message. Messages without a message group share one.
fn block_of(message: &v2::Message) -> u64 {
    let system = message.system_properties.as_ref();
    tag_hash(system.and_then(|system| system.message_group.as_deref()).unwrap_or_default())
}

/// Whether a message matches the filter, and its block; `None` if it is gone.
fn read_block(
    view: &View,
    filter: &Filter,
    position: LogOffset,
    len: u32,
) -> Result<Option<(LogOffset, bool, u64)>, Error> {
    let message = match view.message(position, len) {
        Err(_) if view.is_gone(position) => return Ok(None),
        read => read?,
    };
    // Tags were compared by hash, and are compared by name before the message is sent.
    let wanted = matches!(filter, Filter::Tags(_)) || filter.matches(&message);
    Ok(Some((position, wanted, block_of(&message))))
}

enum Look {
    Taking(Box<Taking>),
    Nothing,
    /// These messages must be read first.
    Unread(Vec<(LogOffset, u32)>),
}

impl Broker {
    /// Proposes the FIFO delivery of available messages; `None` if there are none.
    pub(in crate::ops) async fn try_take_in_order(
        &self,
        poll: &Poll,
        place: &Place,
        skipped: &mut Skipped,
    ) -> Result<Option<Taking>, Error> {
        let hashes = match &poll.filter {
            Filter::Tags(tags) => tags.hashes(),
            Filter::Sql(_) => None,
        };
        let sieve = hashes.as_deref().map_or(Sieve::All, Sieve::Tags);
        let first = self.first_queue(poll, place);
        let kept = matches!(poll.filter, Filter::Tags(_)).then_some(&self.blocks);
        let mut looked = Looked::beside(kept);
        for round in 0.. {
            match self
                .look_in_order(poll, place, (first, sieve), &looked, skipped, round < ROUNDS)
                .await?
            {
                Look::Taking(taking) => return Ok(Some(*taking)),
                Look::Unread(unread) => {
                    for (position, wanted, block) in self.read_blocks(poll, unread).await? {
                        self.blocks.keep(position, block);
                        looked.add(position, wanted, block);
                    }
                    tokio::task::yield_now().await;
                }
                Look::Nothing => return Ok(None),
            }
        }
        unreachable!("the last round does not ask for more")
    }

    /// Reads the message groups of messages, omitting those that are gone.
    async fn read_blocks(
        &self,
        poll: &Poll,
        unread: Vec<(LogOffset, u32)>,
    ) -> Result<Vec<(LogOffset, bool, u64)>, Error> {
        let cold = unread.first().is_some_and(|(position, _)| self.is_cold(*position));
        let (view, filter) = (self.view.clone(), poll.filter.clone());
        let read = move || {
            let blocks = unread.into_iter();
            let blocks = blocks.map(|(position, len)| read_block(&view, &filter, position, len));
            blocks.filter_map(Result::transpose).collect()
        };
        if cold { off_thread(read).await } else { read() }
    }

    /// Plans, reserves and proposes under one lock. With `may_read`, returns the unread messages
    /// instead of proposing a partial batch.
    async fn look_in_order(
        &self,
        poll: &Poll,
        place: &Place,
        (first, sieve): (QueueId, Sieve<'_>),
        looked: &Looked<'_>,
        skipped: &mut Skipped,
        may_read: bool,
    ) -> Result<Look, Error> {
        let lane = self.lanes.at(place);
        poll_fn(|context| {
            let mut marks = lane.lock();
            let repeated =
                |id: &u64| self.view.is_repeated(&poll.group, &poll.topic, &poll.client, *id);
            if poll.attempt_id.as_ref().is_some_and(repeated) {
                let taking =
                    self.propose_in_order(context, poll, &lane, &mut marks, (vec![], vec![]));
                return Ready::Ready(Ok(Look::Taking(taking(Plan::default()))));
            }
            let wish = self.wish(poll, first, sieve);
            let plan = self.view.plan(&poll.group, &poll.topic, skipped, |queues| {
                plan_in_order(queues, &marks, looked, &wish)
            });
            let mut plan = match plan {
                Ok(Some(plan)) => plan,
                Ok(None) => return Ready::Ready(Ok(Look::Nothing)),
                Err(error) => return Ready::Ready(Err(error)),
            };
            let idle = plan.is_empty() || skipped.defer(plan.only_skips());
            let may_read = may_read || idle && poll.has_time();
            if may_read && !plan.plan.full && !plan.unread.is_empty() {
                return Ready::Ready(Ok(Look::Unread(plan.unread)));
            }
            if idle {
                return Ready::Ready(Ok(Look::Nothing));
            }
            plan.plan.final_skip =
                !plan.plan.more && plan.unread.is_empty() && plan.only_skips().is_some();
            let proposed = (plan.marked(), plan.take_picks());
            let taking = self.propose_in_order(context, poll, &lane, &mut marks, proposed);
            Ready::Ready(Ok(Look::Taking(taking(plan.plan))))
        })
        .await
    }

    pub(in crate::ops) fn propose_in_order(
        &self,
        context: &mut std::task::Context<'_>,
        poll: &Poll,
        lane: &Arc<Lane>,
        marks: &mut Marks,
        (marked, picks): (Vec<(QueueId, Marked)>, Vec<FifoPick>),
    ) -> impl FnOnce(Plan) -> Box<Taking> + use<> {
        let command = Command::PopFifo(PopFifo {
            group: poll.group.clone(),
            topic: poll.topic.clone(),
            client: poll.client.clone(),
            auto_renew: poll.auto_renew,
            invisible_ms: millis(poll.invisible),
            attempt_id: poll.attempt_id,
            picks,
        });
        let reservation = lane.reserve(marks, marked);
        let (proposal, first) = self.begin(&command, poll.deadline, context);
        move |plan| Box::new(Taking::new(proposal, first, reservation, plan, true))
    }

    /// Whether the consumer group is FIFO.
    pub(in crate::ops) fn keeps_order(&self, poll: &Poll) -> bool {
        self.view.consumer_group(&poll.group).is_some_and(|config| config.fifo)
    }
}
