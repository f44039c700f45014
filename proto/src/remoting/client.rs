//! A client connection that makes one request at a time.

use std::{fmt, io, time::Duration};

use bytes::BytesMut;
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

use super::{Frame, json};
use crate::net;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Above the 10 s for which a RocketMQ broker waits for a client that it relays a request to.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection is unusable afterwards.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("response code {code}: {remark}")]
    Refused { code: i32, remark: String },
    #[error("invalid response: {0}")]
    Body(serde_json::Error),
}

/// Turns a response that reports no success into an error.
pub fn require_success(response: Frame) -> Result<Frame, Error> {
    match response {
        response @ Frame { code: 0, .. } => Ok(response),
        Frame { code, remark, .. } => Err(Error::Refused { code, remark }),
    }
}

trait Stream: AsyncRead + AsyncWrite + fmt::Debug + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + fmt::Debug + Send + Sync + Unpin> Stream for T {}

#[derive(Debug)]
pub struct Connection {
    stream: Box<dyn Stream>,
    input: BytesMut,
    opaque: i32,
}

impl Connection {
    /// Connects without TLS.
    pub async fn open(address: &str) -> io::Result<Self> {
        net::first_lookup(address).await;
        Ok(Self::over(timeout(CONNECT_TIMEOUT, net::connect(address)).await??))
    }

    pub fn over(
        stream: impl AsyncRead + AsyncWrite + fmt::Debug + Send + Sync + Unpin + 'static,
    ) -> Self {
        Self { stream: Box::new(stream), input: BytesMut::new(), opaque: 0 }
    }

    /// Returns the response if it reports success.
    pub async fn call(&mut self, request: Frame) -> Result<Frame, Error> {
        require_success(self.call_unchecked(request).await?)
    }

    /// Returns the response, whatever its code.
    pub async fn call_unchecked(&mut self, request: Frame) -> io::Result<Frame> {
        timeout(REQUEST_TIMEOUT, self.exchange(request)).await?
    }

    /// Returns the parsed body of the response.
    pub async fn query<T: DeserializeOwned>(&mut self, request: Frame) -> Result<T, Error> {
        json::parse(&self.call(request).await?.body).map_err(Error::Body)
    }

    async fn exchange(&mut self, mut request: Frame) -> io::Result<Frame> {
        self.opaque = self.opaque.wrapping_add(1);
        request.opaque = self.opaque;
        let mut bytes = request.encode_head().map_err(io::Error::other)?;
        bytes.extend_from_slice(&request.body);
        self.stream.write_all(&bytes).await?;
        self.stream.flush().await?;
        loop {
            match Frame::decode(&mut self.input).map_err(io::Error::other)? {
                Some(frame) if frame.is_response() && frame.opaque == self.opaque => {
                    return Ok(frame);
                }
                None if self.stream.read_buf(&mut self.input).await? == 0 => {
                    return Err(io::Error::other("the server closed the connection"));
                }
                Some(_) | None => {}
            }
        }
    }
}
