//! topicRoute.

use anyhow::Result;
use clap::Args;
use proto::{
    Topic,
    queues::{can_read, can_write},
    scope::Scope,
    v2::{
        Code, MessageQueue, QueryRouteRequest, Resource,
        messaging_service_client::MessagingServiceClient,
    },
};
use serde::Serialize;

use crate::{
    admin::session::Session,
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Route {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
}

#[derive(Serialize)]
struct TopicRoute<'a> {
    topic: &'a str,
    queues: Vec<Queue<'a>>,
}

#[derive(Serialize)]
struct Queue<'a> {
    broker: &'a str,
    queue: i32,
    readable: bool,
    writable: bool,
    message_types: Vec<&'static str>,
    addresses: Vec<String>,
}

impl Route {
    /// Shows the route that a client gets from the same address.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut queues = queues(session, &self.topic).await?;
        queues.sort_by(|a, b| (broker(a), a.id).cmp(&(broker(b), b.id)));

        let mut rows = Rows::new(["broker", "queue", "permission", "message types", "addresses"]);
        let mut listed = Vec::new();
        for queue in &queues {
            let types = queue.accept_message_types().map(|kind| kind.as_str_name());
            let shown = Queue {
                broker: broker(queue),
                queue: queue.id,
                readable: can_read(queue.permission()),
                writable: can_write(queue.permission()),
                message_types: types.collect(),
                addresses: addresses(queue),
            };
            rows.push([
                shown.broker.to_owned(),
                shown.queue.to_string(),
                queue.permission().as_str_name().to_owned(),
                shown.message_types.join(", "),
                shown.addresses.join(", "),
            ]);
            listed.push(shown);
        }
        Ok(Report::new(TopicRoute { topic: self.topic.as_str(), queues: listed }).rows(rows))
    }
}

/// The queues in a topic's route. The scope keeps the topic from being created on use.
pub(crate) async fn queues(session: &Session, topic: &Topic) -> Result<Vec<MessageQueue>> {
    let mut session = session.clone();
    session.scope = Scope::default();
    session.scope.topic = Some(topic.clone());

    let topic = Resource { name: topic.to_string(), ..Resource::default() };
    let request = QueryRouteRequest { topic: Some(topic), ..Default::default() };
    let call = session.read_service(request, |channel, request| async move {
        MessagingServiceClient::new(channel).query_route(request).await
    });
    let response = call.await?;

    let status = response.status.unwrap_or_default();
    match status.code() {
        Code::Ok => Ok(response.message_queues),
        Code::TooManyRequests => Err(Failure::NotDone(status.message).into()),
        code if code >= Code::InternalError => Err(Failure::NotDone(status.message).into()),
        _ => Err(Failure::Rejected(status.message).into()),
    }
}

fn broker(queue: &MessageQueue) -> &str {
    queue.broker.as_ref().map_or("", |broker| &broker.name)
}

fn addresses(queue: &MessageQueue) -> Vec<String> {
    let endpoints = queue.broker.as_ref().and_then(|broker| broker.endpoints.as_ref());
    let addresses = endpoints.map(|endpoints| endpoints.addresses.as_slice()).unwrap_or_default();
    addresses
        .iter()
        .map(|address| proto::address::join_address(&address.host, address.port))
        .collect()
}
