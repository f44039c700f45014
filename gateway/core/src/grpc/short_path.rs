//! Serves SendMessage and AckMessage, which official clients call once for each message, without
//! tonic's router and streaming codec. Admission, limits and the handlers are those of every call.

use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{
    future::{BoxFuture, Either},
    stream,
};
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost::Message;
use proto::v2::messaging_service_server::MessagingService;
use tonic::{Status, body::Body, metadata::GRPC_CONTENT_TYPE, service::Routes};
use tower::Service;

use super::{gzip, scanner::PREFIX_BYTES, timeout};
use crate::Gateway;

#[derive(Clone, Copy)]
pub(super) enum Rpc {
    Send,
    Ack,
}

impl Rpc {
    /// `None` for a call that tonic serves, or that is still compressed.
    pub(super) fn of(request: &Request<Body>) -> Option<Self> {
        let rpc = match request.uri().path() {
            "/apache.rocketmq.v2.MessagingService/SendMessage" => Self::Send,
            "/apache.rocketmq.v2.MessagingService/AckMessage" => Self::Ack,
            _ => return None,
        };
        request
            .headers()
            .get(gzip::ENCODING)
            .is_none_or(|encoding| encoding == "identity")
            .then_some(rpc)
    }
}

/// Serves the short calls, and passes the others to `routes`.
#[derive(Clone)]
pub(super) struct ShortPath {
    pub(super) gateway: Gateway,
    pub(super) routes: Routes,
}

impl Service<Request<Body>> for ShortPath {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<
        BoxFuture<'static, Result<Response<Body>, Infallible>>,
        <Routes as Service<Request<Body>>>::Future,
    >;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<Request<Body>>::poll_ready(&mut self.routes, context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(rpc) = Rpc::of(&request) else { return Either::Right(self.routes.call(request)) };
        let gateway = self.gateway.clone();
        Either::Left(Box::pin(async move {
            Ok(serve(&gateway, rpc, request).await.unwrap_or_else(Status::into_http))
        }))
    }
}

async fn serve(
    service: &Gateway,
    rpc: Rpc,
    mut request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let message =
        timeout::within(timeout::of(request.headers()), read(request.body_mut())).await??;
    match rpc {
        Rpc::Send => respond(service.send_message(decode(request, message)?).await?.get_ref()),
        Rpc::Ack => respond(service.ack_message(decode(request, message)?).await?.get_ref()),
    }
}

/// Reads the one message of a unary call. The body fails once that exceeds its RPC's limit.
async fn read(body: &mut Body) -> Result<Bytes, Status> {
    // A message that arrives in one frame is not copied.
    let mut first = Bytes::new();
    let mut joined = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if first.is_empty() && joined.is_empty() {
            first = data;
        } else if !data.is_empty() {
            joined.put(std::mem::take(&mut first).chain(data));
        }
        let received = if joined.is_empty() { &first[..] } else { &joined[..] };
        if framed_length(received).is_some_and(|length| received.len() > length) {
            return Err(Status::internal("the call has more than one request message"));
        }
    }
    let mut received = if joined.is_empty() { first } else { joined.freeze() };
    if framed_length(&received) != Some(received.len()) {
        return Err(Status::internal("the request message is missing or truncated"));
    }
    if received[0] != 0 {
        return Err(Status::internal("the request message is compressed, without a grpc-encoding"));
    }
    received.advance(PREFIX_BYTES);
    Ok(received)
}

/// The length of the first message with its prefix, once that has arrived.
fn framed_length(received: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *received.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

fn decode<T: Message + Default>(
    request: Request<Body>,
    message: Bytes,
) -> Result<tonic::Request<T>, Status> {
    let message = T::decode(message).map_err(|error| Status::internal(error.to_string()))?;
    Ok(tonic::Request::from_http(request.map(|_| message)))
}

fn respond(message: &impl Message) -> Result<Response<Body>, Status> {
    let length = message.encoded_len();
    let mut data = Vec::with_capacity(PREFIX_BYTES + length);
    data.put_u8(0);
    data.put_u32(length.try_into().map_err(|_| Status::out_of_range("the response is too large"))?);
    message.encode_raw(&mut data);
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, const { HeaderValue::from_static("0") });
    let frames = [Frame::data(Bytes::from(data)), Frame::trailers(trailers)].map(Ok::<_, Status>);
    let mut response = Response::new(Body::new(StreamBody::new(stream::iter(frames))));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read_in_chunks(bytes: &'static [u8], chunk: usize) -> Result<Bytes, Status> {
        let frames = bytes.chunks(chunk).chain([&[][..]]);
        let frames = frames.map(|data| Ok::<_, Status>(Frame::data(Bytes::from(data))));
        read(&mut Body::new(StreamBody::new(stream::iter(frames)))).await
    }

    #[tokio::test]
    async fn exactly_one_plain_message_is_read_however_it_arrives() {
        for chunk in 1..12 {
            assert_eq!(read_in_chunks(b"\0\0\0\0\x03abc", chunk).await.unwrap(), "abc");
            assert_eq!(read_in_chunks(&[0; 5], chunk).await.unwrap(), "");
            for (bytes, why) in [
                (&b""[..], "missing"),
                (b"\0\0\0\0\x03ab", "truncated"),
                (b"\0\0\0\0\x01a\0\0\0\0\x01b", "more than one"),
                (b"\x01\0\0\0\x01a", "compressed"),
            ] {
                let status = read_in_chunks(bytes, chunk).await.unwrap_err();
                assert!(status.message().contains(why), "{status}");
            }
        }
    }
}
