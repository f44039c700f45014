//! Sends one export request on a new HTTP connection.

use std::{fmt, str::FromStr, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, StatusCode, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use proto::address::{split_address, strip_brackets};
use tokio::time::timeout;

/// RocketMQ's default.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The standard OTLP path for metrics.
const PATH: &str = "/v1/metrics";

/// A collector's URL: `http://HOST:PORT`, with an optional path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    host: String,
    path: String,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rest = text.strip_prefix("http://").ok_or_else(|| {
            "must be http://HOST:PORT; for TLS, run a collector beside this node".to_owned()
        })?;
        let (host, path) = match rest.find('/') {
            Some(at) => rest.split_at(at),
            None => (rest, ""),
        };
        split_address(host)
            .filter(|(host, port)| !strip_brackets(host).is_empty() && *port != 0)
            .ok_or_else(|| format!("{host:?} is not HOST:PORT"))?;
        let path = if path.len() > 1 { path } else { PATH };
        Ok(Endpoint { host: host.to_owned(), path: path.to_owned() })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}{}", self.host, self.path)
    }
}

/// The reason a push failed.
#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// The connection could not be established.
    #[error("connect: {0}")]
    Connect(std::io::Error),
    /// The HTTP exchange failed.
    #[error("send: {0}")]
    Send(#[from] hyper::Error),
    /// The collector responded with a status other than 2xx.
    #[error("the collector responded with {0}")]
    Refused(StatusCode),
    /// No response within 3 s.
    #[error("no response within {TIMEOUT:?}")]
    TimedOut,
}

pub(super) async fn push(endpoint: &Endpoint, body: Vec<u8>) -> Result<(), PushError> {
    proto::net::first_lookup(&endpoint.host).await;
    timeout(TIMEOUT, try_push(endpoint, body)).await.unwrap_or(Err(PushError::TimedOut))
}

async fn try_push(endpoint: &Endpoint, body: Vec<u8>) -> Result<(), PushError> {
    let stream = proto::net::connect(&endpoint.host).await.map_err(PushError::Connect)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::post(&endpoint.path)
        .header(header::HOST, &endpoint.host)
        .header(header::CONTENT_TYPE, "application/x-protobuf")
        .body(Full::new(Bytes::from(body)))
        .expect("an endpoint is a valid header");
    // The connection makes progress only while it is polled. It may close with the response.
    let send = async move { sender.send_request(request).await.map(|response| response.status()) };
    let (status, _) = tokio::join!(send, connection);
    let status = status?;
    if status.is_success() { Ok(()) } else { Err(PushError::Refused(status)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_an_address_and_perhaps_a_path() {
        let shown = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.to_string());
        assert_eq!(shown("http://h:4318").unwrap(), "http://h:4318/v1/metrics");
        assert_eq!(shown("http://h:4318/").unwrap(), "http://h:4318/v1/metrics");
        assert_eq!(shown("http://h:4318/x/y").unwrap(), "http://h:4318/x/y");
        assert!(shown("https://h:4318").unwrap_err().contains("TLS"));
        assert!(shown("http://h").is_err());
    }
}
