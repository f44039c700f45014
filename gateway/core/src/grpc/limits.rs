//! The size limits of the RPCs. docs/operations/limits.md has the same table.

use std::{
    collections::HashMap,
    pin::Pin,
    sync::LazyLock,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::Request;
use hyper::body::Frame;
use prost::Message as _;
use prost_types::{DescriptorProto, FileDescriptorSet};
use proto::{
    forward::forward_server::ForwardServer,
    limits::{ACK_ENTRIES, GRPC_BYTES, MESSAGES_PER_SEND, USER_PROPERTIES},
    produce::produce_server::ProduceServer,
    v2::messaging_service_server::MessagingServiceServer,
};
use tonic::{Status, body::Body};

use super::{
    arriving::{Arriving, Reservation},
    gzip,
    reflection::DESCRIPTOR_SETS,
    rules::{self, Rule},
    scanner::{Scanner, Shape},
};
use crate::{
    admin,
    auth::{
        Access,
        limit::{Limit, MIB},
    },
    listener::ConnectionInfo,
};

/// The 16 are for a message itself and its keys.
const SEND_ENTRIES: usize = MESSAGES_PER_SEND * (USER_PROPERTIES + 16);
/// For the calls that need no credentials.
const PUBLIC: Limit = Limit { bytes: 256, entries: 128 };

/// Each limit is well above what a valid request holds, so that a request which is only somewhat too
/// large is decoded and gets RocketMQ's status.
fn limit(method: &str) -> Limit {
    match method {
        "SendMessage" => Limit { bytes: 16 * MIB, entries: SEND_ENTRIES },
        // The stream of sends. A refusal would end it, and fail the sends of others with it.
        "Open" => Limit { bytes: GRPC_BYTES, entries: SEND_ENTRIES },
        "AckMessage" => Limit { bytes: 6 * MIB, entries: 4 * ACK_ENTRIES },
        "SyncLiteSubscription" => Limit { bytes: 2 * MIB, entries: 32_768 },
        "Telemetry" => Limit { bytes: MIB, entries: 16_384 },
        "ChangeUser" | "Take" => Limit::LARGE,
        _ => admin::request_limit(method).unwrap_or(Limit::DEFAULT),
    }
}

/// By path. RPCs between nodes carry whole tables, and have only the limit of their service.
static REQUESTS: LazyLock<HashMap<String, (Shape, Limit)>> = LazyLock::new(|| {
    // Concatenated messages decode as their union.
    let set =
        FileDescriptorSet::decode(&DESCRIPTOR_SETS.concat()[..]).expect("compiled descriptors");
    let mut types = HashMap::new();
    for file in &set.file {
        add_types(&format!(".{}", file.package()), &file.message_type, &mut types);
    }
    let mut requests = HashMap::new();
    for file in &set.file {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let limit = match rules::rule(&path) {
                    Some(Rule::Node) | None => continue,
                    Some(Rule::Public) => PUBLIC,
                    Some(_) => limit(method.name()),
                };
                requests.insert(path, (Shape::of(method.input_type(), &types), limit));
            }
        }
    }
    requests
});

fn add_types<'a>(
    scope: &str,
    messages: &'a [DescriptorProto],
    types: &mut HashMap<String, &'a DescriptorProto>,
) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        add_types(&name, &message.nested_type, types);
        types.insert(name, message);
    }
}

/// Makes the request's body fail as soon as a message exceeds its RPC's limit, or its share of
/// `arriving`. Decompresses it if necessary.
pub(super) fn apply(mut request: Request<Body>, arriving: &Arriving) -> Request<Body> {
    let Some((shape, limit)) = REQUESTS.get(request.uri().path()) else { return request };
    let is_gzip = gzip::take_header(request.headers_mut());
    let user = request.extensions().get::<Access>().and_then(Access::enforced_user);
    let peer = request.extensions().get::<ConnectionInfo>().and_then(|info| info.peer);
    let scanner = Scanner::new(shape, *limit);
    if is_gzip {
        let reservation = arriving.reservation(user.cloned(), peer);
        let plain = request.map(|body| gzip::decompressed(body, limit.bytes, reservation));
        return plain.map(|body| Body::new(Limited { body, scanner, reservation: None }));
    }
    // A forwarded request counts at its access point.
    let is_direct = user.is_some() || !request.headers().contains_key(proto::hop::HOP);
    let reservation = is_direct.then(|| arriving.reservation(user.cloned(), peer));
    request.map(|body| Body::new(Limited { body, scanner, reservation }))
}

struct Limited {
    body: Body,
    scanner: Scanner<'static>,
    reservation: Option<Reservation>,
}

impl Limited {
    fn check(&mut self, data: &[u8]) -> Result<(), Status> {
        self.scanner.scan(data)?;
        let bytes = self.scanner.incomplete_bytes();
        self.reservation.as_mut().map_or(Ok(()), |reservation| reservation.resize(bytes))
    }
}

impl hyper::body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.check(data)
        {
            self.body = Body::empty();
            return Poll::Ready(Some(Err(status)));
        }
        Poll::Ready(frame)
    }
}

pub(crate) fn messaging_server<T>(service: T) -> MessagingServiceServer<T> {
    MessagingServiceServer::new(service)
        .max_decoding_message_size(GRPC_BYTES)
        .max_encoding_message_size(GRPC_BYTES)
}

pub(crate) fn produce_server<T>(service: T) -> ProduceServer<T> {
    ProduceServer::new(service)
        .max_decoding_message_size(GRPC_BYTES)
        .max_encoding_message_size(GRPC_BYTES)
}

pub(crate) fn forward_server<T>(service: T) -> ForwardServer<T> {
    ForwardServer::new(service).max_decoding_message_size(GRPC_BYTES)
}

#[cfg(test)]
mod tests {
    use proto::{produce, v2};
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::{super::scanner::Exceeded, *};

    const SEND: &str = "/apache.rocketmq.v2.MessagingService/SendMessage";
    const PRODUCE: &str = "/raftmq.produce.v1.Produce/Open";
    const TELEMETRY: &str = "/apache.rocketmq.v2.MessagingService/Telemetry";

    fn framed(message: &[u8]) -> Vec<u8> {
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
    }

    fn scan(path: &str, stream: &[u8], entries: usize, chunk: usize) -> Result<(), Exceeded> {
        let mut scanner = Scanner::new(&REQUESTS[path].0, Limit { bytes: 1000, entries });
        stream.chunks(chunk).try_for_each(|bytes| scanner.scan(bytes))
    }

    /// With three keys and two properties.
    fn message() -> v2::Message {
        let system = v2::SystemProperties {
            keys: vec![String::new(), "k".into(), "l".into()],
            queue_id: -1,
            ..Default::default()
        };
        v2::Message {
            user_properties: [("a".into(), "b".into()), ("c".into(), String::new())].into(),
            system_properties: Some(Box::new(system)),
            body: vec![0x0a; 200].into(),
            ..Default::default()
        }
    }

    #[test]
    fn entries_are_counted_at_every_depth_for_each_request_however_the_bytes_arrive() {
        let send = proto::SendMessageRequest::of(&[message(), v2::Message::default()]);
        let one = produce::Send { id: 7, messages: send.messages.clone(), ..Default::default() };
        let sends = produce::Sends { sends: vec![one] };
        for (path, request, entries) in
            [(SEND, send.encode_to_vec(), 7), (PRODUCE, sends.encode_to_vec(), 8)]
        {
            let stream = [framed(&request), framed(&[]), framed(&request)].concat();
            for chunk in 1..=stream.len() {
                assert_eq!(scan(path, &stream, entries, chunk), Ok(()));
                let max = entries - 1;
                assert_eq!(scan(path, &stream, max, chunk), Err(Exceeded::Entries { max }));
            }
        }
    }

    #[test]
    fn only_an_incomplete_request_holds_bytes() {
        let request = framed(&proto::SendMessageRequest::of(&[message()]).encode_to_vec());
        let mut scanner = Scanner::new(&REQUESTS[SEND].0, limit("SendMessage"));
        for (at, byte) in request.iter().enumerate().chain(request.iter().enumerate()) {
            scanner.scan(&[*byte]).unwrap();
            let received = if at + 1 == request.len() { 0 } else { (at + 1).saturating_sub(5) };
            assert_eq!(scanner.incomplete_bytes(), received);
        }
    }

    #[test]
    fn a_request_that_is_too_long_is_refused_by_its_prefix() {
        let stream = [&framed(&[0x08; 1000])[..], &framed(&[0; 1001])[..5]].concat();
        assert_eq!(scan(TELEMETRY, &stream, 0, 7), Err(Exceeded::Bytes { found: 1001, max: 1000 }));
    }

    #[test]
    fn a_field_that_overruns_its_message_hides_no_entries() {
        // Settings of two bytes, which hold a subscription of a hundred.
        let request = [&[0x12, 2, 0x32, 100][..], &[0x12, 0].repeat(50)].concat();
        assert_eq!(scan(TELEMETRY, &framed(&request), 49, 9), Err(Exceeded::Entries { max: 49 }));
    }

    #[test]
    fn the_next_request_is_found_after_a_corrupt_one() {
        let mut random = StdRng::seed_from_u64(1);
        let valid = proto::SendMessageRequest::of(&[message(), message()]).encode_to_vec();
        for _ in 0..20_000 {
            let mut request = valid[..random.random_range(1..=valid.len())].to_vec();
            for _ in 0..3 {
                let at = random.random_range(0..request.len().min(50));
                request[at] = random.random();
            }
            let stream = [&framed(&request)[..], &[0, 0, 0, 4, 0]].concat();
            let scanned = scan(SEND, &stream, 1000, random.random_range(1..99));
            assert_eq!(scanned, Err(Exceeded::Bytes { found: 1024, max: 1000 }), "{request:?}");
        }
    }
}
