//! A planned action: its description for the user, and its calls.

use std::{collections::BTreeSet, fmt::Display};

use minijinja::{Value, context};
use proto::{
    admin::{
        ChangeRequest, PutGroupRequest, PutTopicRequest, RedriveDeadLettersRequest,
        ResetOffsetsRequest, ResolveTransactionRequest, TransferLeaderRequest,
        change_request::Change,
    },
    users::ChangeUserRequest,
    v2,
};

use crate::api::{Api, Problem};

pub(crate) enum Step {
    PutTopic(PutTopicRequest),
    PutGroup(PutGroupRequest),
    Change(Change),
    Reset(ResetOffsetsRequest),
    Redrive(RedriveDeadLettersRequest),
    Resolve(ResolveTransactionRequest),
    Transfer(TransferLeaderRequest),
    ChangeUser(ChangeUserRequest),
    Send(v2::Message),
}

#[derive(Default)]
pub(crate) struct Plan {
    /// Also written to the audit log.
    pub(crate) title: String,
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
    pub(crate) fn new(title: String, back: String, step: Step) -> Self {
        Self { title, next: back.clone(), back, steps: vec![step], ..Self::default() }
    }

    pub(crate) fn then(mut self, step: Option<Step>) -> Self {
        self.steps.extend(step);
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
            title => &self.title,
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
                Ok(result) => results.push(result),
                Err(problem) => return (results, Some(problem)),
            }
        }
        (results, None)
    }
}

impl Step {
    async fn execute(self, api: &Api) -> Result<String, Problem> {
        Ok(match self {
            Self::PutTopic(request) => api.call(request).await.map(|_| "Topic saved.")?.into(),
            Self::PutGroup(request) => api.call(request).await.map(|_| "Group saved.")?.into(),
            Self::Change(change) => {
                let done = match &change {
                    Change::PutRetention(_) => "Retention saved.",
                    Change::SwitchGroup(switch) if switch.enabled => "Delivery enabled.",
                    Change::SwitchGroup(_) => "Delivery disabled.",
                    _ => "Deleted.",
                };
                let absent = api.call(ChangeRequest { change: Some(change) }).await?.absent;
                if absent { "It does not exist." } else { done }.into()
            }
            Self::Reset(request) => {
                format!("Queues reset: {}.", api.call(request).await?.queues.len())
            }
            Self::Redrive(request) => {
                let response = api.call(request).await?;
                let mut result = format!("Dead letters redriven: {}.", response.count);
                let others = Vec::from_iter(BTreeSet::from_iter(response.other_groups));
                if !others.is_empty() {
                    result += &format!(" These groups receive them too: {}.", others.join(", "));
                }
                result
            }
            Self::Resolve(request) => {
                api.call(request).await.map(|_| "Transaction resolved.")?.into()
            }
            Self::Transfer(request) => {
                format!("Node {} is the leader.", api.call(request).await?.leader_id)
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
