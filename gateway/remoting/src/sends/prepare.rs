//! Authorizes a send, and translates it to the stored form.

use bytes::Bytes;
use gateway_core::{remoting::RemotingRoute, status::remoting::Rejection};
use prost::Message as _;
use proto::{
    BrokerName, Queue, QueueId, Timestamp, Topic,
    acl::Actions,
    classic, clock,
    hop_rpc::{PlainSummary, RoundSend},
    remoting::{
        self, Header, PlainEncoder, PlainMessage, properties, routes::TEMPLATE_TOPIC,
        send::Envelope,
    },
    v2::MessageType,
};

use crate::{
    call::{Call, on_topic},
    field::Field,
    request_code::{SEND_BATCH_MESSAGE, SEND_MESSAGE, SEND_MESSAGE_V2, field_name},
};

/// The request codes that are sends.
pub(crate) const CODES: [i32; 3] = [SEND_MESSAGE, SEND_MESSAGE_V2, SEND_BATCH_MESSAGE];
/// Maximum producer groups that half messages register for one connection.
const PRODUCER_GROUPS: usize = 1024;

/// A send that is authorized and translated.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(super) group: BrokerName,
    pub(super) queue: Queue,
    /// The queue count if the send may create its topic; else 0.
    pub(super) create_queues: u32,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    Plain(PlainMessage),
    Other {
        send: classic::Send,
        id: Option<String>,
        cancels: bool,
        /// Empty unless it is a batch of plain messages.
        summaries: Vec<PlainSummary>,
    },
}

impl Content {
    /// The id of the message or batch, which RocketMQ returns for every send.
    pub(super) fn id(&self) -> Option<&str> {
        match self {
            Self::Plain(message) => Some(message.id()),
            Self::Other { id, .. } => id.as_deref(),
        }
    }

    pub(super) fn messages(&self) -> &[Bytes] {
        match self {
            Self::Plain(message) => std::slice::from_ref(&message.bytes),
            Self::Other { send, .. } => &send.messages,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.messages().iter().map(Bytes::len).sum()
    }

    pub(super) fn to_wire(&self) -> classic::Send {
        match self {
            Self::Plain(message) => wire_send(message.nonce, vec![message.bytes.clone()], None),
            Self::Other { send, .. } => send.clone(),
        }
    }

    pub(super) fn to_round_send(&self) -> RoundSend {
        let send = Some(self.to_wire());
        match self {
            Self::Plain(message) => {
                RoundSend { send, plain: Some(message.summary()), plain_batch: Vec::new() }
            }
            Self::Other { summaries, .. } => {
                RoundSend { send, plain: None, plain_batch: summaries.clone() }
            }
        }
    }
}

fn wire_send(nonce: u128, messages: Vec<Bytes>, max_reconsume_times: Option<i32>) -> classic::Send {
    classic::Send { nonce: nonce.to_be_bytes().to_vec().into(), messages, max_reconsume_times }
}

/// Prepares the sends of one connection.
#[derive(Default)]
pub(crate) struct Preparer {
    encoder: PlainEncoder,
    last_topic: Option<Topic>,
}

impl Preparer {
    /// The frame of `call` has no fields: they are read from `header`. Takes the frame's body.
    pub(crate) async fn prepare(
        &mut self,
        call: &mut Call,
        header: &Header,
    ) -> Result<Prepared, Rejection> {
        let field = |long, short| {
            let name = field_name(header.code, long, short);
            Field { name, value: header.field(name) }
        };
        let text = |long, short| field(long, short).value.unwrap_or_default();
        let number =
            |long, short| field(long, short).optional::<i32>().map(Option::unwrap_or_default);

        let topic = self.topic(text("topic", "b"))?;
        call.authorize("SendMessage", std::iter::once_with(|| on_topic(&topic, Actions::PUB)))?;
        let group = match (call.server.config.route, call.server.leaders.own_group()) {
            // Java retries an async send at another broker without changing the name in it.
            (RemotingRoute::Broker, Some(own)) => own.clone(),
            _ => {
                call.frame.fields = header.to_fields();
                Box::pin(call.broker_group()).await?
            }
        };
        let envelope = Envelope {
            topic,
            sys_flag: number("sysFlag", "f")?,
            reconsume_times: number("reconsumeTimes", "j")?,
            born: Timestamp(field("bornTimestamp", "g").optional()?.unwrap_or_default()),
            born_host: call.caller.peer,
            now: clock::wall_now(),
            nonce: rand::random(),
        };
        let body = std::mem::take(&mut call.frame.body);
        let own = text("properties", "i");
        let producer_group = text("producerGroup", "a");
        let max_times = field("maxReconsumeTimes", "l").optional()?;
        let other = |messages| {
            other_content(call, messages, own, producer_group, envelope.nonce, max_times)
        };
        // The C++ client writes 1.
        let is_batch = matches!(text("batch", "m"), "true" | "1");
        let content = if header.code == SEND_BATCH_MESSAGE || is_batch {
            match self.encoder.encode_batch(&envelope, body.clone()) {
                Some(messages) => plain_batch(&messages, own, envelope.nonce),
                None => other(envelope.batch(body)?)?,
            }
        } else {
            let flag = number("flag", "h")?;
            match self.encoder.encode(&envelope, flag, own, &body) {
                Some(message) => Content::Plain(message),
                None => {
                    let own = properties::without_ended_transaction(own, producer_group);
                    other(vec![envelope.message(flag, &own, body)?])?
                }
            }
        };
        let id = match QueueId::try_from(number("queueId", "e")?) {
            Ok(id) => id,
            Err(_) => Box::pin(random_queue(call, &group, &envelope.topic)).await,
        };
        let from_template = text("defaultTopic", "c") == TEMPLATE_TOPIC;
        let create_queues = if from_template { number("defaultTopicQueueNums", "d")? } else { 0 };
        Ok(Prepared {
            group,
            queue: Queue { topic: envelope.topic, id },
            create_queues: create_queues.try_into().unwrap_or_default(),
            content,
        })
    }

    fn topic(&mut self, name: &str) -> Result<Topic, Rejection> {
        match &self.last_topic {
            Some(topic) if topic.as_str() == name => Ok(topic.clone()),
            _ => Ok(self.last_topic.insert(remoting::topic(name)?).clone()),
        }
    }
}

/// `own` is the property text of the request itself, and `producer_group` that of its sender.
fn other_content(
    call: &Call,
    mut messages: Vec<classic::Message>,
    own: &str,
    producer_group: &str,
    nonce: u128,
    max_reconsume_times: Option<i32>,
) -> Result<Content, Rejection> {
    let mut id = request_id(own);
    if let [only] = &mut messages[..] {
        register_producer(call, producer_group, only)?;
        id = id.or_else(|| Some(only.system_properties.as_ref()?.message_id.clone()));
    }
    let messages = messages.iter().map(|message| message.encode_to_vec().into()).collect();
    let send = wire_send(nonce, messages, max_reconsume_times);
    Ok(Content::Other { send, id, cancels: cancels(own), summaries: Vec::new() })
}

fn plain_batch(messages: &[PlainMessage], own: &str, nonce: u128) -> Content {
    let encoded = messages.iter().map(|message| message.bytes.clone()).collect();
    Content::Other {
        send: wire_send(nonce, encoded, None),
        id: request_id(own),
        cancels: cancels(own),
        summaries: messages.iter().map(PlainMessage::summary).collect(),
    }
}

fn request_id(own: &str) -> Option<String> {
    let id = properties::parse(own).find(|(name, _)| *name == properties::UNIQ_KEY);
    id.map(|(_, id)| id.to_owned())
}

fn cancels(own: &str) -> bool {
    own.contains(properties::TIMER_DEL_UNIQKEY)
}

/// The queue of a send with a negative queue id, which leaves the choice to the broker.
async fn random_queue(call: &Call, group: &BrokerName, topic: &Topic) -> QueueId {
    let route = call.server.leaders.find_topic(&call.caller, topic).await.ok();
    let own = route.iter().flat_map(|route| &route.placement).find(|(name, _)| name == group);
    QueueId(rand::random_range(0..own.map_or(1, |(_, queues)| *queues).max(1)))
}

/// A transaction check or a reply may come before the producer's first heartbeat, so the message
/// registers its connection.
fn register_producer(
    call: &Call,
    own_group: &str,
    message: &mut classic::Message,
) -> Result<(), Rejection> {
    let (Some(system), Some(classic)) = (&message.system_properties, &mut message.classic) else {
        return Ok(());
    };
    let half = system.message_type() == MessageType::Transaction;
    // A consumer that resends a request for a retry is not the client waiting for the reply.
    let is_retry = classic.properties.contains_key(properties::RETRY_TOPIC);
    let reply_to = classic.properties.get_mut(properties::REPLY_TO_CLIENT).filter(|_| !is_retry);
    let reply_to = reply_to.map(|claimed| {
        *claimed = call.own_client_id(claimed);
        claimed.clone()
    });

    // A client drops the checks of a producer group that it does not run.
    let group = classic.properties.get(properties::PRODUCER_GROUP);
    let group = group.filter(|group| half && (own_group.is_empty() || *group == own_group));
    if group.is_some() || reply_to.is_some() {
        call.server.clients.update(
            &call.connection,
            &call.caller,
            &call.frame,
            false,
            |client| {
                let groups = &mut client.producer_groups;
                groups.extend(
                    group
                        .filter(|group| !groups.contains(group) && groups.len() < PRODUCER_GROUPS)
                        .cloned(),
                );
                // Until the client gives its id, this tells the leader its user.
                let provisional = call.own_client_id(&client.address);
                if client.reply_address.is_empty() || client.reply_address == provisional {
                    client.reply_address = reply_to.unwrap_or(provisional);
                }
            },
        )?;
    }
    Ok(())
}
