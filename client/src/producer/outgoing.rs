//! Validates and encodes an outgoing message, and assigns its id.

use bytes::Bytes;
use prost::Message as _;
use proto::{Timestamp, clock, limits, message as rules, v2};

use crate::{
    ClientConfig, Error, Message, compression::compress, ids, message::Deliver, route::Route,
    settings::ServerSettings,
};

/// An encoded message. Every attempt sends it with the same id.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) topic: String,
    /// The message group, or the lite topic, which is ordered in the same way.
    pub(crate) message_group: Option<String>,
    pub(crate) priority: Option<u32>,
    pub(crate) message_id: String,
    pub(crate) encoded: Bytes,
}

/// The producer's context for encoding a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EncodeContext<'a> {
    pub(crate) config: &'a ClientConfig,
    pub(crate) settings: &'a ServerSettings,
    pub(crate) route: &'a Route,
    /// Bodies of at least this size are compressed.
    pub(crate) compress_from: Option<usize>,
    pub(crate) transactional: bool,
    pub(crate) queue_id: i32,
}

impl Outgoing {
    /// Validates by the server's rules, so that an invalid message costs no round trip.
    pub(crate) fn encode(
        message: Message,
        context: EncodeContext<'_>,
        now: Timestamp,
    ) -> Result<Self, Error> {
        let kind =
            if context.transactional { v2::MessageType::Transaction } else { message.kind() };
        let (body, encoding) = encode_body(message.body, context.compress_from);
        let deliver = message.deliver.map(|deliver| match deliver {
            Deliver::At(time) => time,
            Deliver::After(delay) => now.plus(delay),
        });
        let system = v2::SystemProperties {
            tag: message.tag,
            keys: message.keys,
            message_id: ids::message_id(),
            body_encoding: encoding.into(),
            message_type: kind.into(),
            born_timestamp: Some(now.into()),
            born_host: ids::cached_host().to_owned(),
            delivery_timestamp: deliver.map(Into::into),
            queue_id: context.queue_id,
            message_group: message.message_group.clone(),
            lite_topic: message.lite_topic.clone(),
            priority: message.priority.map(|priority| i32::try_from(priority).unwrap_or(i32::MAX)),
            trace_context: message.trace_context,
            orphaned_transaction_recovery_duration: message.recovery.map(clock::to_wire),
            ..Default::default()
        };
        let wire = v2::Message {
            topic: Some(context.config.resource(&message.topic)),
            user_properties: message.properties.into_iter().collect(),
            system_properties: Some(Box::new(system)),
            body,
        };
        // Only the server knows the maximum delay.
        let max_delay = std::time::Duration::MAX;
        let max_body = context.settings.max_body.min(limits::GRPC_BYTES);
        rules::check(&wire, &rules::Rules { max_body, max_delay }, now)?;
        if context.settings.validate_type && !context.route.accepts.is_empty() {
            rules::check_type(&wire, &context.route.accepts)?;
        }
        let encoded = wire.encode_to_vec().into();
        let message_id = wire.system_properties.map(|system| system.message_id).unwrap_or_default();
        let topic = message.topic;
        let message_group = message.message_group.or(message.lite_topic);
        Ok(Self { topic, message_group, priority: message.priority, message_id, encoded })
    }
}

/// Compresses the body if that is enabled and makes it smaller.
fn encode_body(body: Bytes, compress_from: Option<usize>) -> (Bytes, v2::Encoding) {
    if compress_from.is_some_and(|from| body.len() >= from) {
        let packed = compress(&body);
        if packed.len() < body.len() {
            return (packed, v2::Encoding::Gzip);
        }
    }
    (body, v2::Encoding::Identity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    fn encode_with(
        message: Message,
        change: impl Fn(&mut EncodeContext<'_>),
    ) -> Result<v2::Message, Error> {
        let config = ClientConfig::new("h:1").unwrap().namespace("shop");
        let settings = ServerSettings::default();
        let route = Route::default();
        let mut context = EncodeContext {
            config: &config,
            settings: &settings,
            route: &route,
            compress_from: None,
            transactional: false,
            queue_id: 3,
        };
        change(&mut context);
        let outgoing = Outgoing::encode(message, context, Timestamp(1_000_000))?;
        Ok(v2::Message::decode(outgoing.encoded).unwrap())
    }

    #[test]
    fn a_message_carries_everything_that_it_was_given() {
        let message = Message::new("orders", "body")
            .tag("t")
            .key("k")
            .property("p", "v")
            .deliver_after(std::time::Duration::from_secs(5));
        let wire = encode_with(message, |_| {}).unwrap();
        assert_eq!(wire.topic.unwrap().resource_namespace, "shop");
        assert_eq!(wire.user_properties["p"], "v");
        let system = wire.system_properties.unwrap();
        assert_eq!((system.tag(), system.keys.as_slice()), ("t", &["k".to_owned()][..]));
        assert_eq!(system.message_type(), v2::MessageType::Delay);
        let due = Timestamp::from(&system.delivery_timestamp.unwrap());
        assert_eq!((due, system.queue_id), (Timestamp(1_005_000), 3));
    }

    #[test]
    fn what_the_server_would_refuse_is_refused_here() {
        let wrong = [
            Message::new("orders", ""),
            Message::new("no topic", "x"),
            Message::new("orders", "x").tag("a|b"),
            Message::new("orders", "x").message_group(" "),
            Message::new("orders", "x").property("KEYS", "v"),
        ];
        for message in wrong {
            let end = encode_with(message.clone(), |_| {}).unwrap_err();
            assert_eq!(end.outcome(), Outcome::Rejected, "{message:?}");
        }
    }

    #[test]
    fn a_type_that_the_topic_does_not_take_is_refused_unless_the_server_checks_nothing() {
        let fifo = || Message::new("orders", "x").message_group("g");
        let route = Route { accepts: vec![v2::MessageType::Normal], ..Default::default() };
        let strict = ServerSettings::default();
        let lax = ServerSettings { validate_type: false, ..Default::default() };
        let send = |settings: &ServerSettings| {
            let config = ClientConfig::new("h:1").unwrap();
            let route = &route;
            let compress_from = None;
            let context = EncodeContext {
                config: &config,
                settings,
                route,
                compress_from,
                transactional: false,
                queue_id: 0,
            };
            Outgoing::encode(fifo(), context, Timestamp(0))
        };
        assert!(send(&strict).is_err());
        assert!(send(&lax).is_ok());
    }

    #[test]
    fn only_bodies_that_get_smaller_are_compressed() {
        let long = Message::new("orders", "ab".repeat(5000));
        let wire = encode_with(long, |context| context.compress_from = Some(4096)).unwrap();
        assert_eq!(wire.system_properties.unwrap().body_encoding(), v2::Encoding::Gzip);
        let noise: Vec<u8> = (0..5000).map(|_| rand::random()).collect();
        let wire = encode_with(Message::new("orders", noise), |context| {
            context.compress_from = Some(4096);
        })
        .unwrap();
        assert_eq!(wire.system_properties.unwrap().body_encoding(), v2::Encoding::Identity);
    }
}
