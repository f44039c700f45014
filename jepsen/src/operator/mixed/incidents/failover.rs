//! A failover to standbys that have a shorter retention time, and lack messages that were consumed.

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep_until};

use super::limits::wrong_retention;
use super::{
    BATCH, EXPIRY, TIMEOUT, consumer, create, final_read, is_accepted, normal_topic,
    record_unexpected, send,
};
use crate::db::Member;
use crate::net::Rules;
use crate::operator::consumer::Consumer;
use crate::operator::history::{Action, Mode, Protocol};
use crate::operator::mixed::Site;
use crate::operator::mixed::catalog::{QUEUES, Topic};
use crate::operator::mqadmin::Mqadmin;
use crate::operator::queues::FIRST;
use crate::operator::regions::{Operator, Region};

const UNREAD: Topic = normal_topic("standby-typo");
/// It gets a retention time of its own, so that only an old offset can cost it a message.
const CONSUMED: Topic = normal_topic("failover");

pub(super) async fn lose_region(site: Site<'_>) -> Result<()> {
    let Operator { first, second, .. } = site.regions.context("the run has no standbys")?;
    let lost = &first.mqadmin;
    let promoted = &second.mqadmin;

    create(lost, UNREAD).await?;
    lost.apply(Action::Create, &format!("{} --retentionMs forever", CONSUMED.creation())).await?;
    send(lost, UNREAD, BATCH).await?;
    send(lost, CONSUMED, BATCH).await?;

    let mut late = consumer(lost, CONSUMED, "classic", Mode::Clustering);
    let mut broadcasting =
        consumer(lost, CONSUMED, "broadcast", Mode::Broadcast(Protocol::Remoting));
    late.catch_up(TIMEOUT).await?;
    start_standbys(second).await?;

    // The failover loses these messages, and gives their offsets to new ones.
    first.cut_off(second, &Rules::build()?)?;
    send(lost, CONSUMED, BATCH).await?;
    late.catch_up(TIMEOUT).await?;
    broadcasting.catch_up(TIMEOUT).await?;

    first.members().for_each(Member::kill);
    promoted.apply(Action::Failover, "promoteStandby --yes").await?;
    let expired = Instant::now() + EXPIRY;

    return_late(promoted, late).await?;
    resume_broadcast(promoted, broadcasting).await?;
    sleep_until(expired).await;
    final_read(promoted, UNREAD).await
}

async fn start_standbys(region: &Region<'_>) -> Result<()> {
    for standby in &region.brokers {
        standby.set_extra(wrong_retention());
    }
    region.members().for_each(Member::start);
    region.settled(false).await?;

    if is_accepted(&region.mqadmin, "switchToStandby --dryRun", "log.retention_time").await? {
        let what = "switchToStandby accepts standbys with a shorter retention time".to_owned();
        record_unexpected(&region.mqadmin, UNREAD, what);
    }
    Ok(())
}

/// Another member has begun the new messages, but has not reached the late member's offsets.
async fn return_late(mqadmin: &Mqadmin<'_>, mut late: Consumer<'_>) -> Result<()> {
    let mut other = late.second_member(mqadmin.nameserver);
    send(mqadmin, CONSUMED, QUEUES as usize).await?;
    other.catch_up(TIMEOUT).await?;
    send(mqadmin, CONSUMED, BATCH).await?;

    other.assign(Some(1));
    other.poll().await?;
    late.assign(Some(0));
    late.reconnect(mqadmin.nameserver);
    late.finish(TIMEOUT).await
}

/// The consumer must be sent back after the failover, but not again by the next leader.
async fn resume_broadcast(mqadmin: &Mqadmin<'_>, mut reader: Consumer<'_>) -> Result<()> {
    reader.reconnect(mqadmin.nameserver);
    reader.catch_up(TIMEOUT).await?;

    mqadmin.apply(Action::Maintain, &format!("transferLeader -b {FIRST}")).await?;
    reader.reconnect(mqadmin.nameserver);

    // A pull that is sent back returns no message, so only the second poll would show it.
    let repeated = reader.poll().await?.len() + reader.poll().await?.len();
    if repeated > 0 {
        let what = format!("a leader change repeated {repeated} messages of a broadcast");
        record_unexpected(mqadmin, CONSUMED, what);
    }
    reader.finish(TIMEOUT).await
}
