//! Takes a topic one step towards the goal of the command.
//!
//! The stage is stored with the topic before RocketMQ is changed, and every step can be repeated. Waits
//! are timed by this process alone, so they start over after an interruption.

use anyhow::{Result, ensure};
use proto::{
    admin::topic_move::Stage,
    remoting::routes::{READ, WRITE, perm},
};

use super::{
    hold,
    plan::{Goal, Plan, Progress},
    queues::total,
    raftmq::{record_on, recording},
    topic::{Access, Order, Side, Topic},
};
use crate::failure::Failure;

pub(super) enum Step {
    Done,
    Advanced,
    Waiting(Vec<String>),
}

fn refused(reason: impl Into<String>) -> Failure {
    Failure::Rejected(reason.into())
}

/// An error is final only if it is a [`Failure::Rejected`].
pub(super) async fn step(
    topic: Topic<'_>,
    plan: &mut Plan,
    progress: &mut Progress,
) -> Result<Step> {
    let stage = topic.record.stage();
    let is_expected = [progress.stage, progress.attempted].contains(&stage);
    progress.stage = stage;
    let cause = if topic.record.hold_expired {
        "--holdTimeout or another command"
    } else {
        "another command"
    };
    ensure!(is_expected, refused(format!("{cause} has changed the topic's stage")));
    let step = Mover { topic, plan, progress }.step().await;
    if !matches!(step, Ok(Step::Waiting(_))) {
        progress.restart_wait();
    }
    step
}

struct Mover<'a> {
    topic: Topic<'a>,
    plan: &'a mut Plan,
    progress: &'a mut Progress,
}

impl Mover<'_> {
    async fn step(mut self) -> Result<Step> {
        let stage = self.topic.record.stage();
        let goal = self.plan.goal;
        if let Some(ordered) =
            self.plan.ordered.filter(|ordered| *ordered != self.topic.record.ordered)
        {
            ensure!(
                stage <= Stage::Announced
                    || [Stage::Switched, Stage::Finished, Stage::RolledBack].contains(&stage),
                refused("--ordered cannot change during a switch or a rollback; see --force")
            );
            self.topic.record.ordered = ordered;
        }
        let is_recorded =
            self.topic.hosts.iter().all(|host| record_on(host) == Some(&self.topic.record));
        match (stage, goal) {
            (Stage::NotStarted, Goal::Rollback) => return Ok(Step::Done),
            (Stage::NotStarted, _) => return self.begin().await,
            _ if !is_recorded => return self.enter(stage).await,
            (Stage::Announcing | Stage::Announced, Goal::Rollback) => return Ok(Step::Done),
            (_, Goal::Announce) if stage != Stage::Announcing => return Ok(Step::Done),
            (Stage::Finished, Goal::Switch | Goal::Finish) if self.topic.is_finished() => {
                let may_reopen = goal == Goal::Finish && !self.plan.force;
                let unknown = self.topic.old.unknown_brokers();
                if may_reopen && !unknown.is_empty() {
                    return Ok(Step::Waiting(unknown));
                }
                if !may_reopen {
                    return Ok(Step::Done);
                }
                let stranded = self.topic.stranded(&mut self.plan.cache).await?;
                if stranded.is_none_or(|stranded| stranded.is_empty()) {
                    return Ok(Step::Done);
                }
            }
            _ if self.plan.force => {}
            _ => self.topic.require_all_sources()?,
        }
        let rolls_back = goal == Goal::Rollback;
        ensure!(
            !rolls_back || !self.topic.sources.is_empty(),
            refused("no RocketMQ broker has the topic")
        );
        if rolls_back && (Stage::Switching..Stage::RollingBack).contains(&stage) {
            self.require_releasable_hold()?;
        }
        // A switch or a rollback that has begun is completed first, whatever the goal: the held messages
        // must be consumed before any later ones.
        match stage {
            Stage::NotStarted | Stage::Announcing => self.announce().await,
            Stage::Announced => self.begin_switch().await,
            Stage::Switching => self.switch_in_order().await,
            Stage::SwitchedHeld => self.release_raftmq().await,
            Stage::Switched if rolls_back => self.begin_rollback().await,
            Stage::Switched => self.finish().await,
            Stage::Finished => self.enter(Stage::Reopening).await,
            Stage::Reopening => {
                self.route_to_raftmq().await?;
                let waits = self.clients_ready(Side::RocketMq).await?;
                self.enter_after(waits, Stage::Switched).await
            }
            Stage::RollingBack => self.roll_back().await,
            Stage::RolledBackHeld => {
                self.route_to_rocketmq(Access::WriteOnly).await?;
                let waits = self.hold_waits(Side::RaftMq).await?;
                if waits.is_empty() {
                    // Before the stage changes, since no lease covers the next one.
                    self.topic.put_access(Access::Original).await?;
                }
                self.enter_after(waits, Stage::RolledBack).await
            }
            Stage::RolledBack => {
                self.route_to_rocketmq(Access::Original).await?;
                let waits =
                    if rolls_back { self.drain_waits(Side::RaftMq).await? } else { Vec::new() };
                self.enter_after(waits, Stage::Announced).await
            }
        }
    }

    async fn enter(&mut self, stage: Stage) -> Result<Step> {
        self.topic.record.set_stage(stage);
        hold::renew(&mut self.topic.record, self.plan.hold_timeout_seconds);
        self.progress.attempted = stage;
        self.topic.new.update(recording(self.topic.name, self.topic.record.clone())).await?;
        self.progress.stage = stage;
        Ok(Step::Advanced)
    }

    async fn enter_after(&mut self, waits: Vec<String>, stage: Stage) -> Result<Step> {
        if waits.is_empty() { self.enter(stage).await } else { Ok(Step::Waiting(waits)) }
    }

    async fn begin(&mut self) -> Result<Step> {
        if self.plan.ordered.is_none() && !self.plan.force {
            self.topic.record.ordered = self.topic.order().await? == Order::Ordered;
        }
        self.topic.record.set_stage(Stage::Announcing);
        self.progress.attempted = Stage::Announcing;
        self.topic.create(&mut self.plan.load).await?;
        Ok(Step::Advanced)
    }

    async fn announce(&mut self) -> Result<Step> {
        if !self.progress.is_imported {
            self.topic.import_groups().await?;
            self.progress.is_imported = true;
        }
        self.topic.verify_routes(Side::RaftMq, false).await?;
        let waits = self.clients_ready(Side::RaftMq).await?;
        self.enter_after(waits, Stage::Announced).await
    }

    async fn begin_switch(&mut self) -> Result<Step> {
        let topic = &self.topic;
        let needed =
            topic.sources.iter().fold(0, |all, source| all | source.original.perm) & (READ | WRITE);
        ensure!(
            topic.hosts.iter().any(|host| perm(host.allowed()) & needed == needed),
            refused(format!(
                "it has fewer permissions here than in RocketMQ; run updateTopicPerm -p {needed}"
            ))
        );
        topic.verify_routes(Side::RaftMq, false).await?;
        topic.import_new_groups().await?;
        if self.plan.force {
            return self.enter(Stage::Switched).await;
        }
        let mut waits = topic.old.unknown_brokers();
        waits.extend(topic.absent_consumers(Side::RaftMq).await?);
        if self.plan.ordered.is_none() {
            self.topic.record.ordered = match topic.order().await? {
                Order::Unknown(reason) => return Err(refused(reason).into()),
                order => order == Order::Ordered,
            };
        }
        if !self.topic.record.ordered {
            return self.enter_after(waits, Stage::Switched).await;
        }
        ensure!(
            self.topic.hosts.iter().filter(|host| host.write_queues > 0).count() == 1,
            refused(
                "an ordered topic moves to one broker group; close it on the others with updateTopic -b BROKER -w 0"
            )
        );
        waits.extend(self.waits_before_hold(Side::RocketMq).await?);
        self.enter_after(waits, Stage::Switching).await
    }

    /// A hold begins only if the side that it waits for can be drained soon.
    async fn waits_before_hold(&mut self, side: Side) -> Result<Vec<String>> {
        for group in self.topic.groups().await? {
            ensure!(
                !group.members(self.topic.name).is_empty(),
                refused(format!(
                    "group {} {}, and its backlog would hold the reads of all groups; let it \
                     subscribe, or give up its order with --skipGroup",
                    group.name,
                    group.absence()
                ))
            );
        }
        self.topic.slow_consumers(side, self.plan.refresh * 2, &mut self.plan.cache).await
    }

    async fn switch_in_order(&mut self) -> Result<Step> {
        self.topic.hold_reads(true).await?;
        self.topic.redirect(Side::RaftMq).await?;
        self.enter(Stage::SwitchedHeld).await?;
        self.topic.await_routes(Side::RaftMq, true).await?;
        self.topic.put_access(Access::ReadOnly).await?;
        Ok(Step::Advanced)
    }

    async fn release_raftmq(&mut self) -> Result<Step> {
        self.route_to_raftmq().await?;
        let waits = self.hold_waits(Side::RocketMq).await?;
        if waits.is_empty() {
            self.topic.hold_reads(false).await?;
        }
        self.enter_after(waits, Stage::Switched).await
    }

    async fn finish(&mut self) -> Result<Step> {
        self.route_to_raftmq().await?;
        if self.plan.goal == Goal::Switch {
            return Ok(Step::Done);
        }
        self.topic.import_new_groups().await?;
        let mut waits = self.drain_waits(Side::RocketMq).await?;
        if !self.plan.force {
            waits.extend(self.topic.old.unknown_brokers());
            // Reported as a wait: a consumer that fails to respond has not missed a route.
            let readers = self.topic.unproven_readers(&mut self.plan.cache).await;
            waits.extend(readers.unwrap_or_else(|error| vec![format!("{error:#}")]));
        }
        if waits.is_empty() {
            self.topic.put_access(Access::Closed).await?;
            let messages = total(&self.topic.queues(Side::RocketMq).await?);
            if self.progress.stable.is_some_and(|(_, before)| before != messages) {
                // A send came first. The next step opens the queues again.
                return Ok(Step::Advanced);
            }
            self.topic.record.drained_messages = (!self.plan.force).then_some(messages);
        }
        self.enter_after(waits, Stage::Finished).await
    }

    /// A rollback holds reads in RocketMQ. If its command ends, a broker here must release them.
    fn require_releasable_hold(&self) -> Result<(), Failure> {
        let needs_user = self.topic.record.ordered && !self.plan.force && self.topic.old.has_acls();
        match &self.plan.missing_user {
            Some(reason) if needs_user => Err(refused(format!(
                "RocketMQ has ACLs and {reason}, so an interrupted rollback would hold its \
                 consumers indefinitely; set it to an admin of RocketMQ, or give up the order \
                 with --ordered false"
            ))),
            _ => Ok(()),
        }
    }

    async fn begin_rollback(&mut self) -> Result<Step> {
        let mut waits = Vec::new();
        if self.topic.record.ordered && !self.plan.force {
            waits = self.waits_before_hold(Side::RaftMq).await?;
            for group in self.topic.groups().await? {
                ensure!(
                    !group.broadcasts(),
                    refused(format!(
                        "the broadcasting group {} would skip the messages that RocketMQ holds back; \
                         accept that with --skipGroup, or give up the order with --ordered false",
                        group.name
                    ))
                );
            }
        }
        self.enter_after(waits, Stage::RollingBack).await
    }

    async fn roll_back(&mut self) -> Result<Step> {
        let mut access = Access::Original;
        let mut next = Stage::RolledBack;
        if self.topic.record.ordered && !self.plan.force {
            access = Access::WriteOnly;
            next = Stage::RolledBackHeld;
            if self.topic.sources.iter().any(|source| source.config.perm & READ != 0) {
                self.topic.put_access(Access::Neither).await?;
            }
            self.topic.redirect(Side::RocketMq).await?;
        }
        self.topic.put_access(access).await?;
        self.topic.await_routes(Side::RocketMq, true).await?;
        self.enter(next).await
    }

    /// RocketMQ stops being writable only after RaftMQ is, so that producers always have a queue.
    async fn route_to_raftmq(&mut self) -> Result<()> {
        self.topic.verify_routes(Side::RaftMq, true).await?;
        self.set_access(Access::ReadOnly, false).await
    }

    async fn route_to_rocketmq(&mut self, access: Access) -> Result<()> {
        self.set_access(access, true).await?;
        self.topic.verify_routes(Side::RaftMq, false).await
    }

    /// Checked in every poll, since a new master of RocketMQ may have older settings.
    async fn set_access(&mut self, access: Access, writable: bool) -> Result<()> {
        if self.topic.has_access(access) {
            return self.topic.verify_routes(Side::RocketMq, writable).await;
        }
        self.progress.restart_wait();
        self.topic.put_access(access).await?;
        self.topic.await_routes(Side::RocketMq, writable).await
    }

    /// Producers need a route refresh and then a heartbeat before a broker can send them transaction
    /// checks and replies.
    async fn clients_ready(&mut self, side: Side) -> Result<Vec<String>> {
        match self.progress.seconds_left(0, self.plan.refresh * 2) {
            _ if self.plan.force => Ok(Vec::new()),
            Some(seconds) => {
                Ok(vec![format!("{seconds} s for clients to refresh their routes and connect")])
            }
            // A consumer with fixed queues assigns the new ones after the announcement.
            None if side == Side::RaftMq => self.topic.absent_subscribers(side).await,
            None => self.topic.absent_consumers(side).await,
        }
    }

    /// What must happen on a side before the messages that the other side holds are released.
    async fn hold_waits(&mut self, side: Side) -> Result<Vec<String>> {
        if self.plan.force {
            return Ok(Vec::new());
        }
        let queues = self.progress.barrier.advance(&self.topic, side).await?;
        let mut waits = self.topic.backlog(side, &queues, None, &mut self.plan.cache).await?;
        waits.extend(self.quiet_wait(side, total(&queues)));
        Ok(waits)
    }

    async fn drain_waits(&mut self, side: Side) -> Result<Vec<String>> {
        if self.plan.force {
            return Ok(Vec::new());
        }
        let mut waits = self.topic.pending(side, &mut self.plan.cache).await?;
        let queues = self.topic.queues(side).await?;
        waits.extend(self.topic.backlog(side, &queues, None, &mut self.plan.cache).await?);
        // A message that RocketMQ revives is in no queue for a moment.
        let was_drained = std::mem::replace(&mut self.progress.was_drained, waits.is_empty());
        waits.extend(self.quiet_wait(side, total(&queues)));
        if waits.is_empty() && !was_drained {
            waits.push("a second reading to confirm the drain".to_owned());
        }
        Ok(waits)
    }

    /// RocketMQ accepts sends by a stale route indefinitely, so only a pause shows that they have ended.
    fn quiet_wait(&mut self, side: Side, messages: u64) -> Option<String> {
        let seconds = self.progress.seconds_left(messages, self.plan.refresh)?;
        let side = if side == Side::RocketMq { "RocketMQ" } else { "RaftMQ" };
        Some(format!("{seconds} s more without a new message in {side}"))
    }
}
