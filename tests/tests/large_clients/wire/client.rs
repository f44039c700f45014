//! A client that writes its frames by hand, in the dialect of some classic client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use proto::remoting::Frame;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// RocketMQ checks transactions every few seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) name: &'static str,
    pub(super) language: &'static str,
    /// The ordinal of the RocketMQ release that it claims to be.
    pub(super) version: i32,
    /// Writes control characters as they are, which JSON forbids.
    pub(super) leaves_unescaped: bool,
    /// Writes `Code` and `ExtFields`.
    pub(super) capitalizes: bool,
}

/// A frame from the server, and its header as it was written.
#[derive(Debug, Clone)]
pub(super) struct Received {
    pub(super) frame: Frame,
    pub(super) header: Map<String, Value>,
}

pub(super) struct Client {
    dialect: Dialect,
    address: SocketAddr,
    stream: TcpStream,
    opaque: i32,
    /// The last request of each code from the server.
    requests: BTreeMap<i32, Received>,
}

impl Client {
    pub(super) async fn connect(dialect: Dialect, address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("a connection");
        Self { dialect, address, stream, opaque: 0, requests: BTreeMap::new() }
    }

    /// `None` if there is no response, or the server closes the connection.
    pub(super) async fn call(&mut self, mut request: Frame) -> Option<Received> {
        self.opaque += 1;
        request.opaque = self.opaque;
        self.write(&request).await;
        let response = async {
            loop {
                let next = self.next().await?;
                if next.frame.is_response() && next.frame.opaque == request.opaque {
                    return Some(next);
                }
            }
        };
        let response = timeout(RESPONSE_TIMEOUT, response).await.ok()?;
        if response.is_none() {
            self.stream = TcpStream::connect(self.address).await.expect("a connection");
        }
        response
    }

    /// Waits for a request with this code from the server.
    pub(super) async fn request(&mut self, code: i32) -> Option<Received> {
        let request = async {
            while !self.requests.contains_key(&code) {
                self.next().await?;
            }
            self.requests.remove(&code)
        };
        timeout(REQUEST_TIMEOUT, request).await.ok()?
    }

    async fn write(&mut self, frame: &Frame) {
        let mut header = json!({
            "code": frame.code,
            "language": self.dialect.language,
            "version": self.dialect.version,
            "opaque": frame.opaque,
            "flag": frame.flag,
            "extFields": frame.fields,
        });
        if self.dialect.capitalizes {
            let members = header.as_object().expect("an object").clone().into_iter();
            header =
                members.map(|(name, it)| (name[..1].to_uppercase() + &name[1..], it)).collect();
        }
        let mut header = header.to_string();
        if self.dialect.leaves_unescaped {
            header = header.replace("\\u0001", "\u{1}").replace("\\u0002", "\u{2}");
        }
        let length = |bytes: usize| u32::try_from(bytes).expect("a small frame").to_be_bytes();
        let lengths = [length(4 + header.len() + frame.body.len()), length(header.len())].concat();
        let bytes = [&lengths, header.as_bytes(), &frame.body].concat();
        self.stream.write_all(&bytes).await.expect("an open connection");
    }

    /// Responds to each request of the server with success.
    async fn next(&mut self) -> Option<Received> {
        let length = self.stream.read_u32().await.ok()?;
        let mut rest = vec![0; length as usize];
        self.stream.read_exact(&mut rest).await.ok()?;
        let (header_length, header) = rest.split_first_chunk().expect("a header's length");
        let header = &header[..u32::from_be_bytes(*header_length) as usize];
        let header = serde_json::from_slice(header).expect("a header in standard JSON");
        let mut whole = BytesMut::from(&[&length.to_be_bytes()[..], &rest].concat()[..]);
        let frame = Frame::decode(&mut whole).expect("a frame").expect("all of it");
        let received = Received { frame, header };
        let frame = &received.frame;
        if !frame.is_response() {
            self.requests.insert(frame.code, received.clone());
            if !frame.is_one_way() {
                let response = Frame::new(0).responding_to(frame.opaque, frame.serialization);
                self.write(&response.with_body("{}")).await;
            }
        }
        Some(received)
    }
}
