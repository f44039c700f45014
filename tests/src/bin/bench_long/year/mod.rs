//! A quiet broker group that ages by a year, with a fast clock: its costs after twelve months
//! against those after one.
//!
//! The brokers are those of the test build, which alone has `fault.time_shift`. Only log time is
//! fast, so a task that runs every second sees hours pass between its rounds.

mod calls;
mod churn;
mod clock;
mod costs;
mod trickle;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use proto::admin::{ListTopicsRequest, TierStatusRequest, TransferLeaderRequest};
use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};
use tokio::time::{Instant, sleep_until};

use self::calls::Calls;
use self::clock::FastClock;
use self::costs::Costs;
use self::trickle::Trickle;
use crate::Plan;
use crate::table::Table;

const MONTH: u64 = 30;
const YEAR: u64 = 365;
/// Enough for dead letters to expire, and their topics to go.
const SHORTEST_MONTH: u64 = 12;
const STEPS_PER_DAY: usize = 4;
const STEP: Duration = Duration::from_hours(24 / STEPS_PER_DAY as u64);
/// The least real time for a step, so that the leader's tasks keep up.
const STEP_TIME: Duration = Duration::from_millis(600);
/// A start reads the active segment, so its time follows the size of that and not the age. With
/// small segments, each month also has its purges and snapshots.
const SEGMENT_SIZE: &str = "9MiB";

struct Site {
    cluster: Cluster,
    clock: FastClock,
    trickle: Trickle,
    /// The days that have passed.
    day: u64,
    /// The size of the state of the first replica at the end of each.
    state_bytes: Vec<u64>,
}

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let month = plan.size.of(MONTH, SHORTEST_MONTH);
    let year = plan.size.of(YEAR, 2 * SHORTEST_MONTH);
    let began = Instant::now();
    let scratch = Scratch::new();
    let mut site = Site::start(&scratch).await?;

    // The allocator keeps a part of what the first burst of sends took. Without this one, only the
    // second measurement would have that part.
    site.transfer_to(&site.cluster.nodes[0]).await;
    costs::send_p99_ms(&site.cluster).await?;

    site.age_to(month).await?;
    let young = site.costs().await?;
    site.age_to(year).await?;
    let old = site.costs().await?;
    for ((name, young, bound), (_, old, _)) in young.named().into_iter().zip(old.named()) {
        bound.check(table, format!("day {year} against day {month}: {name}"), young, old);
    }

    site.clock.advance(STEP, &site.cluster)?;
    let calls = site.calls().await;
    let messages = site.trickle.drain(&calls).await?;
    table.note("messages of the trickle, all received", messages.to_string());
    table.note("the whole run", format!("{} s", began.elapsed().as_secs()));
    site.cluster.finish().await;
    Ok(())
}

impl Site {
    async fn start(scratch: &Scratch) -> Result<Self> {
        let clock = FastClock::new(scratch.path().join("time-shift"))?;
        let tier = scratch.path().join("tier");
        std::fs::create_dir(&tier)?;
        let cluster = Cluster::of(3)
            .set("fault.time_shift", &clock.file().display().to_string())
            .set("tier.url", &format!("file://{}", tier.display()))
            .set("log.segment_size", SEGMENT_SIZE)
            // Nobody looks at the dead letters that the churn leaves.
            .set("log.expire_unread", "true")
            .set("auto_create_topics", "false")
            .start()
            .await;
        let calls = Calls::new(cluster.leader().await.0.rpc(), clock.now());
        let trickle = Trickle::create(&calls).await?;
        churn::create_lite_parent(&calls).await?;
        cluster.topic(costs::TOPIC, 4).await;
        Ok(Self { cluster, clock, trickle, day: 0, state_bytes: Vec::new() })
    }

    async fn calls(&self) -> Calls {
        Calls::new(self.cluster.leader().await.0.rpc(), self.clock.now())
    }

    async fn age_to(&mut self, end: u64) -> Result<()> {
        while self.day < end {
            let nodes = &self.cluster.nodes;
            self.transfer_to(&nodes[usize::try_from(self.day)? % nodes.len()]).await;
            for step in 0..STEPS_PER_DAY {
                let next = Instant::now() + STEP_TIME;
                self.clock.advance(STEP, &self.cluster)?;
                let calls = self.calls().await;
                self.trickle.step(&calls, step, STEPS_PER_DAY).await?;
                if step % 2 == 0 {
                    churn::cycle(&calls, &format!("{}-{step}", self.day)).await?;
                }
                sleep_until(next).await;
            }
            self.day += 1;
            self.state_bytes.push(costs::state_bytes(&self.cluster.nodes[0])?);
            if self.day.is_multiple_of(MONTH) {
                self.report().await?;
            }
        }
        Ok(())
    }

    async fn transfer_to(&self, node: &Arc<Node>) {
        let request = TransferLeaderRequest {
            broker_name: self.cluster.broker_name.clone(),
            node_id: node.id,
        };
        eventually("leadership is transferred", CATCH_UP, async || {
            let (leader, _) = self.cluster.leader().await;
            if leader.id == node.id {
                return Ok(());
            }
            Err(format!("{:?}", leader.rpc().admin().transfer_leader(request.clone()).await))
        })
        .await;
    }

    /// Prints the trend, and checks that messages are tiered.
    async fn report(&self) -> Result<()> {
        let mut admin = self.cluster.leader().await.0.rpc().admin();
        let topics = admin.list_topics(ListTopicsRequest {}).await?.into_inner().topics.len();
        let tier = admin.tier_status(TierStatusRequest::default()).await?.into_inner();
        let objects: u64 = tier.topics.iter().map(|topic| topic.objects).sum();
        let offloaded: u64 = tier.topics.iter().map(|topic| topic.offloaded_messages).sum();
        ensure!(offloaded > 0, "no message is offloaded: {}", tier.problem);
        let node = &self.cluster.nodes[0];
        println!(
            "  day {}: {topics} topics, {objects} objects and {} to delete, {} MiB of memory, {} KiB of state",
            self.day,
            tier.dropped_objects,
            node.anonymous_memory()? >> 20,
            costs::state_bytes(node)? >> 10,
        );
        Ok(())
    }

    /// The first replica leads, and is never restarted. The last one is.
    async fn costs(&self) -> Result<Costs> {
        let nodes = &self.cluster.nodes;
        self.transfer_to(&nodes[0]).await;
        Costs::measure(&self.cluster, &nodes[0], &nodes[2], &self.state_bytes).await
    }
}
