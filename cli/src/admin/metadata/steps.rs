//! Makes many independent changes, several at a time.

use anyhow::{Result, anyhow};
use futures::{StreamExt as _, stream};
use proto::{
    admin::{AlterSpecRequest, GroupSpec, LaneSpec, LimitedKind, change_request::Change},
    users::change_user_request::Change as UserChange,
};

use crate::{
    admin::{
        security::users::Users,
        session::{Session, change::change, specs::alter},
        ui::progress,
    },
    failure::Failure,
};

/// Changes in flight. They share the leader's disk syncs.
const CONCURRENCY: usize = 32;

/// The change of one topic, consumer group, quota or user. Each may be repeated.
#[derive(Clone)]
pub(crate) enum Step {
    Alter(Box<AlterSpecRequest>),
    Change(Change),
    /// In order.
    User {
        name: String,
        changes: Vec<UserChange>,
    },
}

impl Step {
    pub(crate) fn group(&self) -> Option<&GroupSpec> {
        let Self::Alter(request) = self else { return None };
        request.group.as_ref()
    }

    pub(crate) fn lane(&self) -> Option<&LaneSpec> {
        self.group()?.lane.as_ref()
    }

    /// Whether it must follow the other changes: a lane needs its base, and a quota its user.
    pub(crate) fn needs_others(&self) -> bool {
        let is_of_user = matches!(self, Self::Change(Change::PutQuota(quota)) if quota.kind() == LimitedKind::User);
        is_of_user || self.lane().is_some()
    }

    async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Alter(request) => alter(session, *request).await.map(drop),
            Self::Change(setting) => change(session, setting).await,
            Self::User { name, changes } => {
                let users = Users(session.clone());
                for change in changes {
                    users.change(&name, change).await?;
                }
                Ok(())
            }
        }
    }
}

/// Runs the steps of each stage before those of the next. Each step has the name of its subject.
/// After a failure it starts no further step, and the error has the number that succeeded.
pub(crate) async fn run_all(
    session: &Session,
    what: &'static str,
    stages: Vec<Vec<(String, Step)>>,
) -> Result<(), (usize, anyhow::Error)> {
    let bar = progress::bar(what, stages.iter().map(|steps| steps.len() as u64).sum());
    let failure = std::sync::OnceLock::new();
    let mut done = 0;
    for steps in stages {
        let steps = stream::iter(steps).take_while(|_| std::future::ready(failure.get().is_none()));
        let runs = steps.map(|(name, step)| async move { (name, step.run(session).await) });
        let mut results = runs.buffer_unordered(CONCURRENCY);
        while let Some((name, result)) = results.next().await {
            match result {
                Ok(()) => done += 1,
                Err(error) => drop(failure.set(anyhow!(error).context(name))),
            }
            bar.inc(1);
        }
    }
    bar.finish_and_clear();
    failure.into_inner().map_or(Ok(()), |error| Err((done, error)))
}
