//! topicRoute.

use anyhow::Result;
use clap::Args;
use proto::{
    Topic,
    scope::Scope,
    v2::{
        Code, MessageQueue, MessageType, Permission, QueryRouteRequest, Resource,
        messaging_service_client::MessagingServiceClient,
    },
};
use serde_json::{Value, json};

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

impl Route {
    /// Shows the route that a client gets from the same address.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut queues = queues(session, &self.topic).await?;
        queues.sort_by(|a, b| (broker(a), a.id).cmp(&(broker(b), b.id)));
        let mut rows = Rows::new(["broker", "queue", "permission", "message types", "addresses"]);
        for queue in &queues {
            rows.push([
                broker(queue).to_owned(),
                queue.id.to_string(),
                queue.permission().as_str_name().to_owned(),
                types(queue).join(", "),
                addresses(queue).join(", "),
            ]);
        }
        let json = queues.iter().map(as_json).collect::<Vec<_>>();
        Ok(Report::new(json!({ "topic": self.topic.as_str(), "queues": json })).rows(rows))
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

fn types(queue: &MessageQueue) -> Vec<&'static str> {
    queue.accept_message_types().map(|kind: MessageType| kind.as_str_name()).collect()
}

fn addresses(queue: &MessageQueue) -> Vec<String> {
    let endpoints = queue.broker.as_ref().and_then(|broker| broker.endpoints.as_ref());
    let addresses = endpoints.map(|endpoints| endpoints.addresses.as_slice()).unwrap_or_default();
    addresses
        .iter()
        .map(|address| proto::address::join_address(&address.host, address.port))
        .collect()
}

fn as_json(queue: &MessageQueue) -> Value {
    let (reads, writes) = match queue.permission() {
        Permission::Read => (true, false),
        Permission::Write => (false, true),
        Permission::ReadWrite => (true, true),
        Permission::None | Permission::Unspecified => (false, false),
    };
    json!({
        "broker": broker(queue),
        "queue": queue.id,
        "readable": reads,
        "writable": writes,
        "message_types": types(queue),
        "addresses": addresses(queue),
    })
}
