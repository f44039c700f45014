//! A planned action: its description for the user, and its calls.

use std::{collections::BTreeSet, fmt::Display};

use minijinja::{Value, context};
use proto::{
    Topic,
    admin::{
        AlterSpecRequest, ChangeRequest, ForgetTopicRequest, PurgeMessagesRequest,
        RedriveDeadLettersRequest, ResendDeadLettersRequest, ResendMessageRequest,
        ResetOffsetsRequest, ResolveTransactionRequest, TransferLeaderRequest,
        change_request::Change,
    },
    users::ChangeUserRequest,
    v2,
};

use crate::{
    api::{Api, Problem},
    http::link,
    locale::{Text, text, tr},
};

pub(crate) enum Step {
    Alter(Box<AlterSpecRequest>),
    Delete(Change),
    ForgetTopic(ForgetTopicRequest),
    Purge(PurgeMessagesRequest),
    ResendMessage(ResendMessageRequest),
    Reset(ResetOffsetsRequest),
    Redrive(RedriveDeadLettersRequest),
    Resend(ResendDeadLettersRequest),
    Resolve(ResolveTransactionRequest),
    Transfer(TransferLeaderRequest),
    ChangeUser(ChangeUserRequest),
    Send(Topic, v2::Message),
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

    /// Stops at the first failure.
    pub(crate) async fn execute(self, api: &Api) -> Outcome {
        let mut outcome = Outcome::default();
        for step in self.steps {
            match step.execute(api).await {
                Ok(StepResult::Applied(line)) => outcome.results.push(tr(&line).to_owned()),
                Ok(StepResult::Dropped(repeat)) => outcome.repeat = Some(repeat),
                Err(problem) => {
                    outcome.failure = Some(problem);
                    break;
                }
            }
        }
        outcome
    }
}

/// The outcome of a confirmed plan.
#[derive(Default)]
pub(crate) struct Outcome {
    /// A line for each step that was applied.
    pub(crate) results: Vec<String>,
    pub(crate) repeat: Option<Repeat>,
    pub(crate) failure: Option<Problem>,
}

/// A send that was acknowledged but not stored, because its topic already has its key.
pub(crate) struct Repeat {
    /// The id of the message that has the key.
    pub(crate) first_id: String,
    /// The page that lists that message.
    pub(crate) link: String,
}

enum StepResult {
    Applied(String),
    Dropped(Repeat),
}

impl Step {
    async fn execute(self, api: &Api) -> Result<StepResult, Problem> {
        let line: String = match self {
            Self::Alter(request) => match api.call(*request).await?.topic {
                Some(_) => "Topic saved.".into(),
                None => "Consumer group saved.".into(),
            },
            Self::Delete(change) => {
                let absent = api.call(ChangeRequest { change: Some(change) }).await?.absent;
                if absent { "It does not exist." } else { "Deleted." }.into()
            }
            Self::ForgetTopic(request) => {
                let unread: u64 = api.call(request).await?.unread.values().sum();
                text("Unread messages given up: {0}.", &[&unread]).to_string()
            }
            Self::Purge(request) => {
                let purged = api.call(request).await?;
                let result = if purged.has_more {
                    "Messages deleted: {0}. There are more; repeat the purge."
                } else {
                    "Messages deleted: {0}."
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
                let result = if count == chosen {
                    "Dead letters resent on {0}: {1}."
                } else {
                    "Dead letters resent on {0}: {1} of {2}. The others were resent before, have expired, or their topic was deleted."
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
            Self::Send(topic, message) => return send(api, &topic, &message).await,
        };
        Ok(StepResult::Applied(line))
    }
}

/// A repeat gets the response of the first message with its key. The console gives every message a
/// new id, so another id in the response identifies a repeat.
async fn send(api: &Api, topic: &Topic, message: &v2::Message) -> Result<StepResult, Problem> {
    let sent = api.send(message).await?;
    let own_id = message.system_properties.as_ref().map(|system| system.message_id.as_str());
    if own_id == Some(sent.message_id.as_str()) {
        return Ok(StepResult::Applied("Message sent.".to_owned()));
    }

    // The first message may be delayed even if its repeat is not.
    let page = if sent.recall_handle.is_empty() {
        link("/messages", &[("topic", topic.as_str()), ("id", sent.message_id.as_str())])
    } else {
        link("/timers", &[("topic", topic.as_str())])
    };
    Ok(StepResult::Dropped(Repeat { first_id: sent.message_id, link: page }))
}

/// A plan that waits for its user's confirmation.
pub(crate) struct Pending {
    pub(crate) user: String,
    pub(crate) plan: Plan,
}
