//! Changes of placement under an ordered consumer group and under producers that repeat their sends.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::history::{Action, Event, Outcome};
use super::mqadmin::Mqadmin;
use super::queues::{FIRST, SECOND};
use crate::db::Member;

/// A FIFO topic. Each of its producers has one message group.
pub(super) const LEDGER: &str = "ledger";
/// Its messages are placed by their keys.
pub(super) const EVENTS: &str = "events";

const FEW_QUEUES: Range<u32> = 1..3;
const MANY_QUEUES: Range<u32> = 3..7;
/// How long a placement stays, in ms. The next change often comes before a hand-over has ended.
const HOLD_MS: Range<u64> = 200..3_000;

pub(super) async fn create(mqadmin: &Mqadmin<'_>) -> Result<()> {
    for line in [
        format!("updateTopic -t {LEDGER} -b {FIRST} -w 2 -o true --dedupKey id"),
        format!("updateTopic -t {EVENTS} -b {FIRST} -w 2 --dedupKey id --dedupSpread true"),
        format!("updateSubGroup -g {LEDGER}-ordered -o true"),
    ] {
        mqadmin.apply(Action::Create, &line).await?;
    }
    Ok(())
}

/// Makes rounds of changes until `until`. In each, one of `groups` after the other is restarted.
pub(super) async fn operate(
    mqadmin: &Mqadmin<'_>,
    groups: [&[Member]; 2],
    mut random: StdRng,
    until: Instant,
) -> Result<()> {
    while Instant::now() < until {
        let mut resize =
            |broker, counts| format!("updateTopic -b {broker} -w {}", random.random_range(counts));
        let round = [
            (Action::Extend, resize(SECOND, MANY_QUEUES), None),
            (Action::Shrink, resize(FIRST, FEW_QUEUES), Some(groups[0])),
            (Action::Close, resize(FIRST, 0..1), None),
            (
                Action::Reassign,
                format!("reassignTopic -b {FIRST} --routeRefresh 0 --yes"),
                Some(groups[1]),
            ),
            (Action::Grow, resize(FIRST, 7..9), None),
        ];
        for (action, command, restarted) in round {
            sleep(Duration::from_millis(random.random_range(HOLD_MS))).await;
            for topic in [LEDGER, EVENTS] {
                mqadmin.apply(action, &format!("{command} -t {topic}")).await?;
            }
            for node in restarted.unwrap_or_default() {
                node.kill();
                node.start();
                let what = format!("kill and start {}", node.name);
                let restart = Event::Nemesis {
                    action: Action::Restart,
                    what,
                    deletes: Vec::new(),
                    outcome: Outcome::Ok,
                };
                mqadmin.history.record(restart);
            }
        }
    }
    Ok(())
}
