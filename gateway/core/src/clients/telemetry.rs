//! The Telemetry stream of a client: receives its settings, and sends ours and commands.
//!
//! Every settings message gets exactly one prompt response. The stream stays open until the client
//! closes it or this node releases its clients.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::Stream;
use proto::ErrorChain;
use proto::{
    ClientId, ConsumerGroup, Filter, Topic,
    v2::{
        self, ClientType, Language, MessageType, Settings, TelemetryCommand, Ua,
        VerifyMessageCommand, VerifyMessageResult, settings::PubSub, telemetry_command::Command,
    },
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::debug;

use crate::{
    Caller,
    auth::{Access, Declared},
    clients::{
        settings,
        table::{Identity, Outbound},
    },
    gateway::State,
    namespace::Namespace,
    status::{self, Refusal},
};

/// The outbound stream to a client.
pub(crate) type Commands =
    Pin<Box<dyn Stream<Item = Result<TelemetryCommand, Status>> + Send + 'static>>;

/// Maximum commands queued for a client that does not read.
const OUTBOUND_MAX: usize = 64;

/// How long a settings response waits for a leader. The first response decides whether a consumer
/// is FIFO, and clients time out after 3 s.
const GROUP_SETTINGS_TIMEOUT: Duration = Duration::from_millis(1500);

/// Opens the stream. Returns at once, because clients wait for the headers before they send.
pub(crate) fn open(
    inner: &Arc<State>,
    mut caller: Caller,
    namespace: Namespace<'_>,
    inbound: Streaming<TelemetryCommand>,
) -> Result<Commands, Status> {
    caller.authorize_stream(Settings::OPERATION).map_err(|denial| status::denied(&denial))?;
    let Some(id) = caller.client_id.clone() else {
        return Err(Refusal::ClientIdRequired.to_stream_error());
    };
    let (outbound, commands) = mpsc::channel(OUTBOUND_MAX);
    let stream = inner
        .registry
        .attach(&id, outbound.clone())
        .map_err(|full| Status::resource_exhausted(too_many(full.max).to_string()))?;
    let inner = Arc::clone(inner);
    let namespace = namespace.0.to_owned();
    tokio::spawn(async move {
        exchange(&inner, &mut caller, &id, Namespace(&namespace), inbound, &outbound).await;
        inner.registry.detach(&id, stream);
        // When one stream breaks, a response on another may have been lost with it.
        inner.registry.lost(&id);
    });
    Ok(Box::pin(ReceiverStream::new(commands)))
}

fn too_many(max: usize) -> Refusal {
    Refusal::TooManyClients { max }
}

async fn exchange(
    inner: &Arc<State>,
    caller: &mut Caller,
    id: &ClientId,
    namespace: Namespace<'_>,
    mut inbound: Streaming<TelemetryCommand>,
    outbound: &Outbound,
) {
    let mut released = pin!(inner.released());
    loop {
        let received = tokio::select! {
            received = inbound.message() => received,
            () = outbound.closed() => return,
            denial = caller.revoked() => {
                inner.registry.lock().revoke(id);
                // A client that does not read sees only the end of the stream.
                drop(outbound.try_send(Err(status::denied(&denial))));
                return;
            }
            () = &mut released => return,
        };
        let command = match received {
            Ok(Some(command)) => command,
            Ok(None) => return,
            Err(error) => {
                debug!(client_id = %id, error = %ErrorChain(&error), "telemetry stream broke");
                return;
            }
        };
        inner.registry.touch(id);
        match command.command {
            Some(Command::Settings(mut settings)) => {
                namespace.apply(&mut settings);
                let response = handle_settings(inner, caller, id, settings).await;
                let refused = response.is_err();
                if outbound.send(response).await.is_err() || refused {
                    return;
                }
            }
            // Node.js responds with a command in place of a result.
            Some(
                Command::VerifyMessageResult(VerifyMessageResult { nonce })
                | Command::VerifyMessageCommand(VerifyMessageCommand { nonce, .. }),
            ) => report_verification(inner, id, nonce, &command.status.unwrap_or_default()),
            Some(other) => debug!(client_id = %id, command = ?other, "client response ignored"),
            None => debug!(client_id = %id, "empty command"),
        }
    }
}

/// Registers the client and builds the response to its settings.
async fn handle_settings(
    inner: &State,
    caller: &mut Caller,
    id: &ClientId,
    received: Settings,
) -> Result<TelemetryCommand, Status> {
    caller.authorize(&received).map_err(|denial| status::denied(&denial))?;
    check_filters(&received).map_err(|refusal| refusal.to_stream_error())?;
    check_lite_topics(inner, &received).await.map_err(|refusal| refusal.to_stream_error())?;
    let group = consumer_group(&received).map_err(|refusal| refusal.to_stream_error())?;
    let group = match &group {
        Some(group) => {
            inner
                .forwarder
                .group_settings(&inner.consumer_groups, group, GROUP_SETTINGS_TIMEOUT)
                .await
        }
        None => None,
    };
    let language = language(&received, caller.language);
    let merged = settings::merge(&received, group.as_ref(), language);
    let identity = Identity {
        settings: received,
        language: language.as_str_name().to_owned(),
        version: caller.version.clone(),
        address: caller.peer.to_string(),
        clusters: caller.access.as_ref().and_then(Access::clusters),
    };
    inner
        .registry
        .register(id, identity)
        .map_err(|full| Status::resource_exhausted(too_many(full.max).to_string()))?;
    Ok(settings_command(merged))
}

/// Reports a client's response to a `VerifyMessageCommand` in the background.
fn report_verification(inner: &Arc<State>, id: &ClientId, nonce: String, status: &v2::Status) {
    let Some(report) = inner.verifications.take_report(id, nonce, status) else { return };

    let inner = Arc::clone(inner);
    tokio::spawn(async move { report.send(&inner.forwarder).await });
}

/// Wraps settings in a command.
pub(crate) fn settings_command(settings: Settings) -> TelemetryCommand {
    TelemetryCommand { status: Some(status::ok()), command: Some(Command::Settings(settings)) }
}

/// The consumer group that settings name; `None` for producers and for consumers that name none.
pub(crate) fn consumer_group(settings: &Settings) -> Result<Option<ConsumerGroup>, Refusal> {
    match &settings.pub_sub {
        Some(PubSub::Subscription(subscription)) if subscription.group.is_some() => {
            Ok(Some(ConsumerGroup::from_resource(subscription.group.as_ref())?))
        }
        Some(PubSub::Subscription(_) | PubSub::Publishing(_)) | None => Ok(None),
    }
}

/// Rejects a subscription with an invalid filter, so that the consumer fails at start-up instead of
/// while it polls.
fn check_filters(settings: &Settings) -> Result<(), Refusal> {
    let Some(PubSub::Subscription(subscription)) = &settings.pub_sub else { return Ok(()) };
    for entry in &subscription.subscriptions {
        Filter::from_expression(entry.expression.as_ref())?;
    }
    Ok(())
}

/// Refuses a lite consumer of a topic that has another type. If the topic cannot be looked up now,
/// the leader refuses the consumer's calls.
async fn check_lite_topics(inner: &State, settings: &Settings) -> Result<(), Refusal> {
    let (
        ClientType::LitePushConsumer | ClientType::LiteSimpleConsumer,
        Some(PubSub::Subscription(subscription)),
    ) = (settings.client_type(), &settings.pub_sub)
    else {
        return Ok(());
    };
    let caller = Caller::this_node(Instant::now() + GROUP_SETTINGS_TIMEOUT);
    for entry in &subscription.subscriptions {
        let topic = Topic::from_resource(entry.topic.as_ref())?;
        let found = inner
            .forwarder
            .find_topic(&inner.topics, &caller, &topic, false, GROUP_SETTINGS_TIMEOUT)
            .await;
        if found.ok().flatten().is_some_and(|route| !route.accepts.contains(&MessageType::Lite)) {
            return Err(Refusal::NotLite(topic));
        }
    }
    Ok(())
}

/// The language in the settings, or else the one from the metadata.
pub(crate) fn language(settings: &Settings, metadata: Language) -> Language {
    match settings.user_agent.as_ref().map(Ua::language) {
        Some(Language::Unspecified) | None => metadata,
        Some(language) => language,
    }
}
