//! A planned action: its description for the user, and its calls.

use std::{collections::BTreeSet, fmt::Display};

use minijinja::{Value, context};
use proto::{
    admin::{
        AlterSpecRequest, ChangeRequest, PurgeMessagesRequest, RedriveDeadLettersRequest,
        ResendDeadLettersRequest, ResendMessageRequest, ResetOffsetsRequest,
        ResolveTransactionRequest, TransferLeaderRequest, change_request::Change,
    },
    users::ChangeUserRequest,
    v2,
};

use crate::{
    api::{Api, Problem},
    locale::{Text, text, tr},
};

pub(crate) enum Step {
    Alter(Box<AlterSpecRequest>),
    Delete(Change),
    Purge(PurgeMessagesRequest),
    ResendMessage(ResendMessageRequest),
    Reset(ResetOffsetsRequest),
    Redrive(RedriveDeadLettersRequest),
    Resend(ResendDeadLettersRequest),
    Resolve(ResolveTransactionRequest),
    Transfer(TransferLeaderRequest),
    ChangeUser(ChangeUserRequest),
    Send(v2::Message),
}

#[derive(Default)]
pub(crate) struct Plan {
    /// Also written to the audit log.
    pub(crate) title: Text,
    /// The cluster that the calls are limited to.
    pub(crate) cluster: Option<String>,
    /// A preview of the queues that a reset moves.
    pub(crate) queues: Value,
    /// The page to go to when it is cancelled.
    back: String,
    /// The page to go to when it is done.
    next: String,
    warning: &'static str,
    details: Vec<(&'static str, String)>,
    steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn new(title: Text, back: String, step: Step) -> Self {
        Self { title, next: back.clone(), back, steps: vec![step], ..Self::default() }
    }

    pub(crate) fn then(mut self, steps: impl IntoIterator<Item = Step>) -> Self {
        self.steps.extend(steps);
        self
    }

    pub(crate) fn leading_to(self, next: String) -> Self {
        Self { next, ..self }
    }

    /// Marks it as destructive.
    pub(crate) fn warning(self, warning: &'static str) -> Self {
        Self { warning, ..self }
    }

    /// Empty values are not shown.
    pub(crate) fn detail(mut self, name: &'static str, value: impl Display) -> Self {
        self.details.push((name, value.to_string()));
        self
    }

    pub(crate) fn to_value(&self) -> Value {
        let details = self.details.iter().filter(|(_, value)| !value.is_empty());
        context! {
            title => self.title.to_string(),
            back => &self.back,
            next => &self.next,
            warning => self.warning,
            queues => &self.queues,
            details => details.map(|(name, value)| context! { name => *name, value }).collect::<Value>(),
        }
    }

    /// Stops at the first failure. Returns a line for each step that was applied.
    pub(crate) async fn execute(self, api: &Api) -> (Vec<String>, Option<Problem>) {
        let mut results = Vec::new();
        for step in self.steps {
            match step.execute(api).await {
                Ok(result) => results.push(tr(&result).to_owned()),
                Err(problem) => return (results, Some(problem)),
            }
        }
        (results, None)
    }
}

impl Step {
    async fn execute(self, api: &Api) -> Result<String, Problem> {
        Ok(match self {
            Self::Alter(request) => match api.call(*request).await?.topic {
                Some(_) => "Topic saved.".into(),
                None => "Consumer group saved.".into(),
            },
            Self::Delete(change) => {
                let absent = api.call(ChangeRequest { change: Some(change) }).await?.absent;
                if absent { "It does not exist." } else { "Deleted." }.into()
            }
            Self::Purge(request) => {
                let purged = api.call(request).await?;
                let result = match purged.has_more {
                    false => "Messages deleted: {0}.",
                    true => "Messages deleted: {0}. There are more; repeat the purge.",
                };
                text(result, &[&purged.messages]).to_string()
            }
            Self::ResendMessage(request) => {
                api.call(request).await.map(|_| "Message resent.")?.into()
            }
            Self::Reset(request) => {
                let queues = api.call(request).await?.queues;
                text("Queues reset: {0}.", &[&queues.len()]).to_string()
            }
            Self::Redrive(request) => {
                let response = api.call(request).await?;
                let mut result =
                    text("Dead letters redriven: {0}.", &[&response.count]).to_string();
                let others = Vec::from_iter(BTreeSet::from_iter(response.other_groups));
                if !others.is_empty() {
                    let others =
                        text("These consumer groups receive them too: {0}.", &[&others.join(", ")]);
                    result = format!("{result} {others}");
                }
                result
            }
            Self::Resend(request) => {
                let broker = request.broker_name.clone();
                let chosen = request.offsets.len() as u64;
                let count = api.call(request).await?.count;
                let result = match count == chosen {
                    true => "Dead letters resent on {0}: {1}.",
                    false => {
                        "Dead letters resent on {0}: {1} of {2}. The others were resent before, have expired, or their topic was deleted."
                    }
                };
                text(result, &[&broker, &count, &chosen]).to_string()
            }
            Self::Resolve(request) => {
                api.call(request).await.map(|_| "Transaction resolved.")?.into()
            }
            Self::Transfer(request) => {
                let leader = api.call(request).await?.leader_id;
                text("Node {0} is the leader.", &[&leader]).to_string()
            }
            Self::ChangeUser(request) => {
                if api.call(request).await?.unchanged { "Nothing to change." } else { "Saved." }
                    .into()
            }
            Self::Send(message) => api.send(&message).await.map(|()| "Message sent.")?.into(),
        })
    }
}

/// A plan that waits for its user's confirmation.
pub(crate) struct Pending {
    pub(crate) user: String,
    pub(crate) plan: Plan,
}
