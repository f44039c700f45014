//! Neither one replica nor one consumer group may make a limit delete messages.

use std::ffi::OsString;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::{
    BATCH, EXPIRY, POLL_PAUSE, TIMEOUT, WRONG_RETENTION, consumer, create, final_read,
    normal_topic, send,
};
use crate::db::status::Role;
use crate::db::{Member, arguments};
use crate::operator::history::{Action, Mode, Outcome};
use crate::operator::mixed::Site;
use crate::operator::mqadmin::{Mqadmin, RETRY_TIMEOUT};
use crate::operator::queues::FIRST;

/// It holds a [`BATCH`] with room to spare, but not [`RESENDS`] copies.
const SIZE_LIMIT: &str = "8KiB";
const RESENDS: usize = 60;

pub(super) async fn resend_beyond_size_limit(mqadmin: &Mqadmin<'_>) -> Result<()> {
    let topic = normal_topic("size-limited");
    let name = topic.name;
    let creation =
        format!("{} --retentionBytes {SIZE_LIMIT} --expireUnread true", topic.creation());
    mqadmin.apply(Action::Create, &creation).await?;
    send(mqadmin, topic, BATCH).await?;
    consumer(mqadmin, topic, "resent", Mode::Pop).finish(TIMEOUT).await?;

    // Later resends fail if the earlier ones have evicted the message.
    let resend = format!("resendMessage -g {name}-resent -t {name} -b {FIRST} -q 0 -o 0");
    mqadmin.apply(Action::Resend, &resend).await?;
    for _ in 1..RESENDS {
        mqadmin.attempt(Action::Resend, &resend, &[]).await?;
    }

    sleep(EXPIRY).await;
    final_read(mqadmin, topic).await
}

pub(super) async fn elect_replica_with_typo(site: Site<'_>) -> Result<()> {
    let mqadmin = site.mqadmin;
    let topic = normal_topic("replica-typo");
    create(mqadmin, topic).await?;
    send(mqadmin, topic, BATCH).await?;

    let follows = |node: &&Member| node.status().is_ok_and(|status| status.role == Role::Follower);
    let replica = site.cluster.nodes.iter().find(follows).context("no replica follows")?;
    let transfer = format!("transferLeader -b {FIRST}");
    restart(mqadmin, replica, wrong_retention()).await?;
    mqadmin.apply(Action::Maintain, &format!("{transfer} -i {}", replica.id())).await?;

    sleep(EXPIRY).await;
    final_read(mqadmin, topic).await?;

    mqadmin.apply(Action::Maintain, &transfer).await?;
    restart(mqadmin, replica, Vec::new()).await
}

pub(super) fn wrong_retention() -> Vec<OsString> {
    arguments::settings(&[("log.retention_time", WRONG_RETENTION)])
}

async fn restart(mqadmin: &Mqadmin<'_>, replica: &Member, extra: Vec<OsString>) -> Result<()> {
    let what = format!("restart {} with {extra:?}", replica.name);
    replica.kill();
    replica.set_extra(extra);
    replica.start();

    let since = Instant::now();
    while !replica.is_ready() {
        ensure!(since.elapsed() < RETRY_TIMEOUT, "{what}: not ready within {RETRY_TIMEOUT:?}");
        sleep(POLL_PAUSE).await;
    }
    mqadmin.history.record_action(Action::Restart, what, Outcome::Ok);
    Ok(())
}
