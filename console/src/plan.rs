//! A planned action: its description for the user, its call, and the outcome of that.

use std::{
    fmt::Display,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::future::{BoxFuture, Shared};
use minijinja::{Value, context};
use proto::{
    Topic,
    admin::{
        AlterSpecRequest, DescribeTopicRequest, Error, MessageCount, ResolveTransactionRequest,
        TopicInfo, TopicSpec, TransferLeaderRequest,
        error::{Cause, Fate},
        operation::Kind,
    },
    users::ChangeUserRequest,
    v2,
};
use raftmq_admin::{Call, Client, Summary, wording};

use crate::{
    api::Api,
    http::{Params, link},
    locale::{Text, text},
    problem::{Problem, explained},
};

/// An operation makes no further call after this long, so that its page comes in time.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// Queues in the preview of a reset.
const QUEUES_SHOWN: usize = 128;

#[derive(Clone)]
pub(crate) enum Step {
    Alter(Box<Alteration>),
    /// The plan of an operation.
    Operation(Box<Summary>),
    Resolve(ResolveTransactionRequest),
    Transfer(TransferLeaderRequest),
    ChangeUser(ChangeUserRequest),
    Send(Topic, v2::Message),
}

#[derive(Clone)]
pub(crate) struct Alteration {
    pub(crate) request: AlterSpecRequest,
    /// The broker groups that had the topic when its form was opened.
    pub(crate) known_hosts: Vec<String>,
}

impl Alteration {
    /// Fails if the request would create its topic again where it was deleted.
    pub(crate) async fn check_hosts(&self, api: &Api) -> Result<(), Error> {
        let Some(TopicSpec { topic, hosts, .. }) = &self.request.topic else { return Ok(()) };
        let mut changed = Vec::from_iter(hosts.iter().map(|host| &host.broker_name));
        changed.retain(|name| self.known_hosts.contains(name));
        if changed.is_empty() {
            return Ok(());
        }

        // The change itself reports a topic that is gone, or a broker group that is down.
        let described = api.send(DescribeTopicRequest { topic: topic.clone() }).await?;
        let Some(TopicInfo { placement, .. }) = described.topic else { return Ok(()) };
        changed.retain(|name| placement.iter().all(|host| host.broker_name != **name));
        let Some(name) = changed.first() else { return Ok(()) };

        let message = format!("topic {topic} was deleted from {name}; open its form again");
        Err(Error::new(Fate::Rejected, Cause::TopicNotFound, message))
    }
}

impl Step {
    pub(crate) async fn plan(api: &Api, operation: Kind) -> Result<Self, Problem> {
        Ok(Self::Operation(Box::new(Box::pin(Summary::plan(api, operation, TIME_LIMIT)).await?)))
    }
}

pub(crate) struct Plan {
    /// Also written to the audit log.
    pub(crate) title: Text,
    /// The cluster that the calls are limited to.
    pub(crate) cluster: Option<String>,
    /// The page to go to when it is cancelled.
    back: String,
    /// The page to go to when it is done.
    next: String,
    warning: &'static str,
    details: Vec<(&'static str, String)>,
    pub(crate) step: Step,
}

impl Plan {
    pub(crate) fn new(title: Text, back: String, step: Step) -> Self {
        Self { title, cluster: None, next: back.clone(), back, warning: "", details: vec![], step }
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
            details => details.map(|(name, value)| context! { name => *name, value }).collect::<Value>(),
            summary => if let Step::Operation(plan) = &self.step { Some(summary(plan)) } else { None },
        }
    }
}

/// The counts of a plan or of an outcome.
fn summary(summary: &Summary) -> Value {
    let words = |items: Vec<MessageCount>| -> Value {
        items.iter().map(|item| Text(wording::count(item)).to_string()).collect()
    };
    let queues = summary.queues().take(QUEUES_SHOWN).map(|queue| {
        context! {
            broker => &queue.broker_name,
            queue => queue.queue_id,
            before => queue.from_offset,
            after => queue.to_offset,
            skipped => queue.skipped,
            replayed => queue.replayed,
        }
    });

    let effects = summary.effects();
    let is_redrive = matches!(summary.operation, Kind::RedriveDeadLetters(_));
    context! {
        is_loss => wording::is_loss(&summary.operation),
        is_incomplete => summary.is_incomplete(),
        is_unfinished => !summary.is_plan() && summary.is_unfinished(),
        finds_nothing => is_redrive && effects.is_empty() && !summary.is_incomplete(),
        effects => words(effects),
        staying => words(summary.staying()),
        queues => context! { rows => queues.collect::<Value>(), total => summary.queues().count() },
        failures => summary.error().map(|error| by_broker(&error)),
    }
}

/// The outcome in each broker group that an error names.
fn by_broker(error: &Error) -> Value {
    let state = |fate: Option<Fate>| Text(wording::outcome(fate)).to_string();
    let done =
        error.done_on.iter().map(|name| context! { name, state => state(None), is_done => true });
    let failed = error.failures.iter().map(|failure| {
        context! {
            name => &failure.broker_name,
            state => state(Some(failure.fate())),
            why => explained(failure.cause(), &failure.message),
        }
    });
    context! { rows => done.chain(failed).collect::<Value>() }
}

/// What a confirmed plan has done. It is worded later, in the language of each request for it.
#[derive(Default)]
pub(crate) struct Outcome {
    result: Option<Text>,
    summary: Option<Summary>,
    repeat: Option<Repeat>,
    pub(crate) error: Option<Error>,
}

/// A send that was acknowledged but not stored, because its topic already has its key.
struct Repeat {
    /// The id of the message that has the key.
    first_id: String,
    /// The page that lists that message.
    link: String,
}

impl Outcome {
    fn done(result: Text) -> Self {
        Self { result: Some(result), ..Self::default() }
    }

    /// For the audit log.
    pub(crate) fn in_words(&self) -> &str {
        match (&self.error, &self.repeat) {
            (Some(error), _) => &error.message,
            (None, Some(_)) => "dropped as a repeat",
            (None, None) => "done",
        }
    }

    pub(crate) fn to_value(&self) -> Value {
        let repeat =
            |repeat: &Repeat| context! { first_id => &repeat.first_id, link => &repeat.link };
        let partial = self.error.as_ref().filter(|error| !error.done_on.is_empty());

        context! {
            result => self.result.as_ref().map(Text::to_string),
            summary => self.summary.as_ref().map(summary),
            repeat => self.repeat.as_ref().map(repeat),
            brokers => partial.map(by_broker),
        }
    }
}

impl Step {
    pub(crate) async fn execute(self, api: &Api) -> Outcome {
        let outcome = Box::pin(self.try_execute(api)).await;
        outcome.unwrap_or_else(|error| Outcome { error: Some(error), ..Outcome::default() })
    }

    async fn try_execute(self, api: &Api) -> Result<Outcome, Error> {
        Ok(Outcome::done(match self {
            Self::Alter(alteration) => {
                alteration.check_hosts(api).await?;
                match call(api, alteration.request).await?.topic {
                    Some(_) => text("Topic saved.", &[]),
                    None => text("Consumer group saved.", &[]),
                }
            }
            Self::Operation(plan) => {
                return Ok(applied(plan.confirm(api, TIME_LIMIT, &|_| ()).await?));
            }
            Self::Resolve(request) => {
                call(api, request).await?;
                text("Transaction resolved.", &[])
            }
            Self::Transfer(request) => {
                let leader = call(api, request).await?.leader_id;
                text("Node {0} is the leader.", &[&leader])
            }
            Self::ChangeUser(request) => {
                let is_unchanged = call(api, request).await?.unchanged;
                text(if is_unchanged { "Nothing to change." } else { "Saved." }, &[])
            }
            Self::Send(topic, message) => return send(api, &topic, &message).await,
        }))
    }
}

async fn call<R: Call>(api: &Api, request: R) -> Result<R::Response, Error> {
    let mut response = api.send(request).await?;
    R::error_of(&mut response).take().map_or(Ok(response), Err)
}

fn applied(summary: Summary) -> Outcome {
    let error = summary.error();
    let result = if error.is_some() || summary.is_unfinished() {
        None
    } else if summary.is_absent() {
        Some(text("Nothing to change.", &[]))
    } else {
        Some(text("Done.", &[]))
    };
    Outcome { result, summary: Some(summary), repeat: None, error }
}

/// A repeat gets the response of the first message with its key. The console gives every message a
/// new id, so another id in the response identifies a repeat.
async fn send(api: &Api, topic: &Topic, message: &v2::Message) -> Result<Outcome, Error> {
    let sent = api.send_message(message).await?;
    let own_id = message.system_properties.as_ref().map(|system| system.message_id.as_str());
    if own_id == Some(sent.message_id.as_str()) {
        return Ok(Outcome::done(text("Message sent.", &[])));
    }

    // The first message may be delayed even if its repeat is not.
    let page = if sent.recall_handle.is_empty() {
        link("/messages", &[("topic", topic.as_str()), ("id", sent.message_id.as_str())])
    } else {
        link("/timers", &[("topic", topic.as_str())])
    };
    let repeat = Repeat { first_id: sent.message_id, link: page };
    Ok(Outcome { repeat: Some(repeat), ..Outcome::default() })
}

/// A plan that waits for its user's confirmation, and then for further ones.
pub(crate) struct Pending {
    pub(crate) user: String,
    pub(crate) plan: Plan,
    /// The action and the fields of the form that it was made from.
    pub(crate) action: String,
    pub(crate) form: Params,
    /// Set by the first confirmation.
    pub(crate) outcome: OnceLock<Shared<BoxFuture<'static, Arc<Outcome>>>>,
}
