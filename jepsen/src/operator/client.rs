//! Route queries, sends and pulls over either protocol.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use proto::v2::{self, Permission};

use super::history::Protocol;
use super::placement::LEDGER;
use crate::client::message::normal_message;
use crate::client::routed::{Pulled, Route, Routed};
use crate::client::rpc::{DEADLINE, resource};
use crate::client::{Failure, Rpc, body};
use crate::history::{Message, Queue};

#[derive(Debug)]
pub(super) enum Client {
    Grpc(Box<Rpc>),
    Remoting(Routed),
}

impl Client {
    pub(super) fn new(protocol: Protocol, nameserver: SocketAddr, id: &str) -> Self {
        match protocol {
            Protocol::Grpc => Self::Grpc(Rpc::with_id(nameserver, id).into()),
            Protocol::Remoting => Self::Remoting(Routed::new(nameserver, id)),
        }
    }

    pub(super) async fn route(&mut self, topic: &str) -> Result<Route, Failure> {
        let queues = match self {
            Self::Grpc(rpc) => rpc.query_route(topic).await?,
            Self::Remoting(client) => return client.route(topic).await,
        };
        let with = |permission| {
            let allowed = [permission, Permission::ReadWrite];
            let queues = queues.iter().filter(|queue| allowed.contains(&queue.permission()));
            let queue = |queue: &v2::MessageQueue| Queue {
                topic: topic.to_owned(),
                broker: queue.broker.as_ref().map(|broker| broker.name.clone()).unwrap_or_default(),
                id: queue.id.cast_unsigned(),
            };
            queues.map(queue).collect()
        };
        Ok(Route { readable: with(Permission::Read), writable: with(Permission::Write) })
    }

    pub(super) async fn send(
        &mut self,
        queue: &Queue,
        id: Message,
        body: Bytes,
    ) -> Result<(), Failure> {
        match self {
            Self::Grpc(rpc) => {
                let mut message = normal_message(&queue.topic, id, body);
                let system = message.system_properties.get_or_insert_default();
                system.queue_id = queue.id.cast_signed();
                if queue.topic == LEDGER {
                    system.set_message_type(v2::MessageType::Fifo);
                    system.message_group = Some(format!("account-{}", id.sender()));
                }
                rpc.send(&[message], DEADLINE).await.map(drop)
            }
            Self::Remoting(client) => client.send(queue, id, body).await,
        }
    }

    /// Like real clients, skips to the queue's first offset if `offset` has expired.
    pub(super) async fn pull(
        &mut self,
        group: &str,
        queue: &Queue,
        offset: u64,
    ) -> Result<Pulled, Failure> {
        let rpc = match self {
            Self::Grpc(rpc) => rpc,
            Self::Remoting(client) => return client.pull(group, queue, offset).await,
        };
        let queue = message_queue(queue);
        let (messages, next) =
            match rpc.pull(group, &queue, offset.cast_signed(), Duration::ZERO).await {
                Err(failure) if failure.code() == i32::from(v2::Code::IllegalOffset) => {
                    (Vec::new(), rpc.query_offset(&queue, v2::QueryOffsetPolicy::Beginning).await?)
                }
                pulled => pulled?,
            };
        Ok(Pulled { next: next.cast_unsigned(), ..identify(&messages) })
    }
}

pub(super) fn message_queue(queue: &Queue) -> v2::MessageQueue {
    v2::MessageQueue {
        topic: Some(resource(&queue.topic)),
        id: queue.id.cast_signed(),
        broker: Some(v2::Broker { name: queue.broker.clone(), ..Default::default() }),
        ..Default::default()
    }
}

pub(super) fn identify(received: &[v2::Message]) -> Pulled {
    let messages: Vec<_> =
        received.iter().filter_map(|message| body::message(&message.body)).collect();
    Pulled { corrupt: received.len() - messages.len(), messages, ..Pulled::default() }
}
