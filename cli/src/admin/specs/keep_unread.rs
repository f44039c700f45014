//! Refuses the changes of `apply` that would delete an unread message.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use proto::{
    admin::{
        AlterSpecRequest, PreviewDeletionRequest, TopicHost, TopicSpec, error::Cause,
        message_count::Kind,
    },
    v2::Permission,
};

use super::plan::Drift;
use crate::{
    admin::{
        metadata::{
            deletion::{self, CONCURRENCY, Deletion},
            steps::{Step, run_all},
        },
        operation,
        session::{
            Session,
            specs::{Specs, alter, topic_request},
        },
    },
    failure::{CausedFailure, Failure},
    terminal,
};

/// Fails if a change would delete an unread message, or if a broker group cannot tell.
pub(super) async fn check(session: &Session, drifts: &[Drift]) -> Result<()> {
    let mut losses = Vec::new();
    for drifts in drifts.chunks(CONCURRENCY) {
        let found = try_join_all(drifts.iter().map(|drift| loss(session, drift))).await?;
        losses.extend(found.into_iter().flatten());
    }

    ensure!(
        losses.is_empty(),
        Failure::Rejected(format!(
            "found unread messages at risk: {}. Correct the files, wait for the consumers, or give \
             the messages up with --deleteUnread",
            losses.join("; ")
        ))
    );
    Ok(())
}

async fn loss(session: &Session, drift: &Drift) -> Result<Option<String>> {
    let Some(request) = preview_request(drift) else { return Ok(None) };
    let title = drift.title();
    let mut counts = deletion::count(session, request).await.with_context(|| {
        format!("count the unread messages of {title} (--deleteUnread goes on without that)")
    })?;

    counts.retain(|item| match item.kind() {
        Kind::Copies | Kind::Objects => false,
        Kind::Retries | Kind::DeadLetters => drift.deletion().is_some(),
        _ => true,
    });
    Ok((!counts.is_empty()).then(|| format!("{title} has {}", operation::describe(&counts))))
}

fn preview_request(drift: &Drift) -> Option<PreviewDeletionRequest> {
    if let Some(deletion) = drift.deletion() {
        return Some(deletion.request());
    }

    let mut request = Deletion::Topic(&drift.name).request();
    request.limits = Some(drift.new_limits()?);
    Some(request)
}

/// Fails if the brokers refuse queue counts for hiding unread messages. Their other objections, such
/// as a missing permission, do not fail a dry run.
pub(super) async fn check_read_counts(session: &Session, drifts: &[Drift]) -> Result<()> {
    for drift in drifts {
        let Step::Alter(request) = &drift.step else { continue };
        if request.topic.as_ref().is_none_or(|change| change.hosts.is_empty()) {
            continue;
        }

        let request = AlterSpecRequest { dry_run: true, ..AlterSpecRequest::clone(request) };
        if let Ok(response) = Box::pin(session.partial(request)).await
            && let Err(refusal) = CausedFailure::of(response.error)
            && refusal.is_rejected(Cause::HidesUnread)
        {
            return Err(refusal.failure).context("nothing was changed");
        }
    }
    Ok(())
}

/// Keeps sends out of the pruned topics from their last check until their deletion.
#[derive(Default)]
pub(super) struct Fence {
    /// The changes that give those topics their permissions back.
    reopenings: Vec<TopicSpec>,
}

impl Fence {
    /// Makes the pruned topics read-only, and repeats the check.
    pub(super) async fn close(&mut self, session: &Session, drifts: &[Drift]) -> Result<()> {
        let specs = Specs::read(session).await?;
        let mut steps = Vec::new();

        for drift in drifts {
            if let Some(Deletion::Topic(name)) = drift.deletion()
                && let Some(mut change) = specs.topics.get(name).and_then(write_permissions)
            {
                self.reopenings.push(change.clone());
                for host in &mut change.hosts {
                    host.permission = Some(Permission::Read.into());
                }
                let title = format!("make topic {name} read-only");
                steps.push((title, Step::Alter(topic_request(change).into())));
            }
        }

        run_all(session, "closing", vec![steps]).await.map_err(|failure| failure.1)?;
        check(session, drifts).await
    }

    /// Restores the permissions after a failed run.
    pub(super) async fn reopen(self, session: &Session) {
        if self.reopenings.is_empty() {
            return;
        }

        let specs = Specs::read(session).await.ok();
        for mut change in self.reopenings {
            let name = change.topic.clone();
            if let Some(specs) = &specs {
                // The change would create the topic again where it was deleted.
                let Some(current) = specs.topics.get(&name) else { continue };
                change.hosts.retain(|old| {
                    current.hosts.iter().any(|host| {
                        host.broker_name == old.broker_name && host.permission != old.permission
                    })
                });
                if change.hosts.is_empty() || alter(session, topic_request(change)).await.is_ok() {
                    continue;
                }
            }
            terminal::warn(&format!(
                "topic {name} may have stayed read-only; repeat the command, or run updateTopicPerm -t {name} -p 6"
            ));
        }
    }
}

/// A change that names the permission of each host that accepts sends; `None` if none does.
fn write_permissions(topic: &TopicSpec) -> Option<TopicSpec> {
    let mut change = TopicSpec { topic: topic.topic.clone(), ..Default::default() };

    for current in &topic.hosts {
        if let Ok(Permission::Write | Permission::ReadWrite) =
            Permission::try_from(current.permission())
        {
            let host = TopicHost {
                broker_name: current.broker_name.clone(),
                permission: current.permission,
                ..Default::default()
            };
            change.hosts.push(host);
        }
    }
    (!change.hosts.is_empty()).then_some(change)
}
