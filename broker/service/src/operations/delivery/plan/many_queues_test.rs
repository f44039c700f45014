//! Ordered polls on a topic with more queues than one command can name.

use proto::{QueueId, Timestamp};

use super::fifo::{InspectedMessages, OrderedPlan, plan_in_order};
use super::queue_view::QueueView;
use super::redeliveries::Sweeps;
use super::skipped::Skipped;
use super::unordered::{MAX_QUEUES_PER_COMMAND, PickRequest};
use crate::machine::apply::script::{Script, append, group, message, topic};
use crate::machine::{Command, GroupConfig, Outcome, PopFifo, PutGroup};
use crate::operations::delivery::pop::filter_state::FilterState;
use crate::operations::delivery::pop::reservations::ReservedOffsets;

const QUEUES: u32 = 66_000;

fn plan(script: &Script, first: u32, filter_state: FilterState<'_>) -> OrderedPlan {
    let group = &group();
    let topic = &topic();
    let skipped = &Skipped::default();
    let sweeps = &Sweeps::default();
    let state = &script.state;
    let queues =
        QueueView { state, tier: None, group, topic, skipped, sweeps, gate: None, sieve: None };
    let first = QueueId(first);
    let now = Timestamp(0);
    let request = PickRequest {
        first,
        messages: 32,
        one_per_block: false,
        bytes: u64::MAX,
        filter_state,
        now,
    };
    let reserved = ReservedOffsets::default();
    let inspected = InspectedMessages::default();
    plan_in_order(&queues, &reserved, &inspected, &request).unwrap()
}

#[test]
fn a_filter_that_matches_nothing_skips_every_queue_in_bounded_commands() {
    let mut script = Script::with_queues(QUEUES);
    let config = GroupConfig { fifo: true, ..GroupConfig::default() };
    script.execute(Command::PutGroup(PutGroup { group: group(), config }));
    script.execute_all((0..QUEUES).map(|queue| append(queue, &[message("m")])).collect());
    assert_eq!(plan(&script, 0, FilterState::All).unread.len(), MAX_QUEUES_PER_COMMAND);

    for first in (0..QUEUES).step_by(MAX_QUEUES_PER_COMMAND) {
        let mut plan = plan(&script, first, FilterState::Tags(&[7]));
        let left = (QUEUES - first) as usize;
        assert_eq!(plan.plan.more, left > MAX_QUEUES_PER_COMMAND);
        assert!(!(plan.plan.more && Skipped::default().defer(plan.only_skips(), || u64::MAX)));
        let picks = plan.take_picks();
        assert_eq!(picks.len(), left.min(MAX_QUEUES_PER_COMMAND));
        let pop = PopFifo {
            group: group(),
            topic: topic(),
            client: "worker".parse().unwrap(),
            auto_renew: false,
            invisible_ms: 60_000,
            attempt_id: None,
            picks,
        };
        assert_eq!(script.execute(Command::PopFifo(pop)), Outcome::Popped { granted: vec![] });
    }
    assert_eq!(script.state.backlogged(&group(), &topic(), QueueId(0)).next(), None);
}
