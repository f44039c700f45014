//! Sends one export request on a new HTTP connection.

use std::{fmt, str::FromStr, time::Duration};

use proto::address::{split_address, strip_brackets};
use reqwest::{
    Client, StatusCode,
    dns::{Addrs, Name, Resolve, Resolving},
    header::CONTENT_TYPE,
    redirect::Policy,
};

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
pub(super) enum PushError {
    #[error(transparent)]
    Http(#[from] reqwest::Error),
    #[error("the collector responded with {0}")]
    Refused(StatusCode),
}

/// Resolves names as the connections between nodes do, which outlast a failure of DNS.
struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            // The URL supplies the port.
            let addresses = proto::net::resolve(&format!("{}:0", name.as_str())).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

fn client() -> reqwest::Result<Client> {
    // reqwest sets up TLS even for plain HTTP. That needs a provider, which may be installed already.
    #[expect(deprecated, reason = "the other provider is a second cryptography library to compile")]
    let _ = rustls::crypto::ring::default_provider().install_default();

    Client::builder()
        // Loading the machine's CA certificates fails if it has none.
        .tls_certs_only([])
        .dns_resolver(Resolver)
        .no_proxy()
        .redirect(Policy::none())
        .timeout(TIMEOUT)
        .build()
}

/// The body of the response is not read.
pub(super) async fn push(endpoint: &Endpoint, body: Vec<u8>) -> Result<(), PushError> {
    proto::net::first_lookup(&endpoint.host).await;

    let request = client()?.post(endpoint.to_string());
    let response = request.header(CONTENT_TYPE, "application/x-protobuf").body(body).send().await?;
    let status = response.status();
    if status.is_success() { Ok(()) } else { Err(PushError::Refused(status)) }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn a_redirect_is_a_refusal() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint: Endpoint = format!("http://localhost:{port}").parse().unwrap();
        let collector = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"samples") {
                request.push(socket.read_u8().await.unwrap());
            }
            let response = "HTTP/1.1 307 \r\nlocation: /other\r\ncontent-length: 0\r\n\r\n";
            socket.write_all(response.as_bytes()).await.unwrap();
            request
        });

        let error = push(&endpoint, b"samples".to_vec()).await.unwrap_err();
        assert!(matches!(error, PushError::Refused(StatusCode::TEMPORARY_REDIRECT)), "{error:?}");
        assert!(collector.await.unwrap().starts_with(b"POST /v1/metrics HTTP/1.1\r\n"));
    }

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
