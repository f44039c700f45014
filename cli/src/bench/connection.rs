//! A minimal client of the official protocol.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::{StreamExt, stream};
use proto::{
    ConsumerGroup, Topic, clock, header, hop, limits,
    v2::{self, messaging_service_client::MessagingServiceClient},
};
use tonic::{Code, Request, Status, metadata::AsciiMetadataValue, transport::Channel};

use super::{produce_stream::ProduceStream, template::Run};
use crate::connect::Connector;

/// A connection, and the client id that its requests carry.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) rpc: MessagingServiceClient<Channel>,
    channel: Channel,
    connector: Connector,
    produce_stream: Option<ProduceStream>,
    id: AsciiMetadataValue,
    timeout: Duration,
}

impl Client {
    /// Opens `count` connections to one address of the list, and returns that address too.
    pub(super) async fn open(
        connector: &Connector,
        list: &str,
        count: usize,
        run: Run,
        timeout: Duration,
    ) -> Result<(Vec<Self>, String)> {
        let (first, address) = connector.dial(list).await?;
        let mut channels = vec![first];
        while channels.len() < count {
            channels.push(connector.dial_one(&address).await?);
        }
        let client = |(n, channel): (usize, Channel)| {
            let id = format!("mqbench@{}@{:016x}@{n}", std::process::id(), run.id());
            let rpc = MessagingServiceClient::new(channel.clone())
                .max_decoding_message_size(limits::GRPC_BYTES)
                .max_encoding_message_size(limits::GRPC_BYTES);
            let id = id.parse().expect("digits and signs");
            Self { rpc, channel, connector: connector.clone(), produce_stream: None, id, timeout }
        };
        Ok((channels.into_iter().enumerate().map(client).collect(), address))
    }

    /// A request with this client's id and timeout.
    pub(super) fn request<T>(&self, body: T) -> Request<T> {
        self.request_with_timeout(body, self.timeout)
    }

    pub(super) fn request_with_timeout<T>(&self, body: T, timeout: Duration) -> Request<T> {
        let mut request = self.connector.request(body);
        request.metadata_mut().insert(header::CLIENT_ID, self.id.clone());
        request.metadata_mut().insert(header::LANGUAGE, AsciiMetadataValue::from_static("RUST"));
        request.set_timeout(timeout);
        request
    }

    /// A request with this client's id and no timeout.
    pub(super) fn request_without_timeout<T>(&self, body: T) -> Request<T> {
        let mut request = self.request(body);
        request.metadata_mut().remove("grpc-timeout");
        request
    }

    /// Registers as a simple consumer for the rest of the run. Apache's proxy serves no receive
    /// without these settings.
    pub(super) async fn subscribe(&self, group: &ConsumerGroup, topic: &Topic) -> Result<()> {
        let expression =
            v2::FilterExpression { r#type: v2::FilterType::Tag.into(), expression: "*".into() };
        let subscription = v2::Subscription {
            group: Some(group.to_resource()),
            subscriptions: vec![v2::SubscriptionEntry {
                topic: Some(topic.to_resource()),
                expression: Some(expression),
            }],
            ..Default::default()
        };
        let settings = v2::Settings {
            client_type: Some(v2::ClientType::SimpleConsumer.into()),
            request_timeout: Some(clock::to_wire(self.timeout)),
            pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
            ..Default::default()
        };
        let command = Some(v2::telemetry_command::Command::Settings(settings));
        let commands =
            stream::iter([v2::TelemetryCommand { status: None, command }]).chain(stream::pending());
        let open = async {
            let mut replies = self
                .rpc
                .clone()
                .telemetry(self.request_without_timeout(commands))
                .await?
                .into_inner();
            let status = replies.message().await?.and_then(|reply| reply.status);
            if let Some(denied) = status.filter(|status| status.code() == v2::Code::Unauthorized) {
                return Err(Status::unauthenticated(denied.message));
            }
            tokio::spawn(async move { while let Ok(Some(_)) = replies.message().await {} });
            Ok::<(), Status>(())
        };
        match tokio::time::timeout(self.timeout, open)
            .await
            .context("no response to the consumer's settings")?
        {
            Err(status) if status.code() == Code::Unimplemented => Ok(()),
            result => result.context("send the consumer's settings"),
        }
    }

    /// Opens a produce stream, which all later sends use.
    pub(super) async fn open_produce_stream(&mut self) -> Result<()> {
        self.produce_stream = Some(
            ProduceStream::open(self.channel.clone(), self.timeout, |sends| {
                self.request_without_timeout(sends)
            })
            .await?,
        );
        Ok(())
    }

    pub(super) fn produce_stream(&self) -> Option<&ProduceStream> {
        self.produce_stream.as_ref()
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The topic's queues. Fails when it has none.
    pub(super) async fn route(&self, topic: &Topic) -> Result<Vec<v2::MessageQueue>> {
        let query =
            v2::QueryRouteRequest { topic: Some(topic.to_resource()), ..Default::default() };
        let response = self.rpc.clone().query_route(self.request(query)).await;
        let response = response.context("ask for the topic's route")?.into_inner();
        match check_status(response.status.as_ref()) {
            Ok(()) if response.message_queues.is_empty() => bail!("topic {topic} has no queue"),
            Ok(()) => Ok(response.message_queues),
            Err(code) if code == "TOPIC_NOT_FOUND" => bail!(
                "there is no topic {topic}: create it with `mqadmin updateTopic -t {topic}`, or \
                 let mqbench do it with --create-topic 8"
            ),
            Err(code) => {
                let reason = response.status.unwrap_or_default().message;
                bail!("the route of topic {topic} was refused: {code}: {reason}")
            }
        }
    }
}

/// Converts a response's status to a result, with the code's name as the error.
pub(super) fn check_status(status: Option<&v2::Status>) -> Result<(), String> {
    let Some(status) = status else { return Err("answer without status".into()) };
    match v2::Code::try_from(status.code) {
        Ok(v2::Code::Ok) => Ok(()),
        Ok(code) => Err(code.as_str_name().to_owned()),
        Err(_) => Err(format!("code {}", status.code)),
    }
}

/// The name under which a gRPC error is counted.
pub(super) fn failure(status: &Status) -> String {
    match (status.code(), hop::outcome(status)) {
        (_, Some(hop::Outcome::NotDone)) => "gRPC: not done".into(),
        (_, Some(hop::Outcome::Unknown)) => "gRPC: unknown".into(),
        // This is how our own deadline is reported.
        (Code::DeadlineExceeded | Code::Cancelled, None) => "gRPC: deadline exceeded".into(),
        (code, None) => format!("gRPC: {code:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_has_the_name_of_its_code() {
        let status = |code: i32| v2::Status { code, message: String::new() };
        assert_eq!(check_status(Some(&status(20_000))), Ok(()));
        assert_eq!(check_status(Some(&status(42_900))), Err("TOO_MANY_REQUESTS".into()));
        assert_eq!(check_status(Some(&status(7))), Err("code 7".into()));
        assert_eq!(check_status(None), Err("answer without status".into()));
    }
}
