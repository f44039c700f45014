//! Discovery of access points: from code, an option, the environment or an HTTP endpoint.

use std::{env, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, StatusCode, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tower::BoxError;

use crate::{
    ConfigError, Error,
    address::{self, Address},
};

/// Lists the access points, as for RocketMQ's tools.
const ADDRESS_VARIABLE: &str = "NAMESRV_ADDR";
/// Holds the host of an HTTP endpoint that lists the access points.
const DOMAIN_VARIABLE: &str = "ROCKETMQ_NAMESRV_DOMAIN";
/// Port and path of that endpoint, unless the variable includes them.
const DEFAULT_PORT: u16 = 8080;
const DEFAULT_PATH: &str = "/rocketmq/nsaddr";
const HTTP_TIMEOUT: Duration = Duration::from_secs(3);
/// Default interval between requests to the endpoint.
const HTTP_REFRESH: Duration = Duration::from_secs(120);
/// Maximum size of a response, which should be one line of addresses.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The source of a client's access points.
#[derive(Clone)]
pub struct Discovery(Arc<Source>);

enum Source {
    Fixed(Vec<Address>),
    Http { url: Url, refresh: Duration },
}

struct Url {
    host: String,
    port: u16,
    path: String,
}

impl Discovery {
    pub(crate) fn from_list(addresses: Vec<Address>) -> Self {
        Self(Arc::new(Source::Fixed(addresses)))
    }

    /// Reads the access points from the environment variable `NAMESRV_ADDR`.
    ///
    /// # Errors
    /// The variable is unset or invalid.
    pub fn environment() -> Result<Self, Error> {
        Self::discover_with(None, &|name| {
            (name == ADDRESS_VARIABLE).then(|| env::var(name).ok()).flatten()
        })
    }

    /// Fetches the access points from an HTTP endpoint that lists them in one line, such as
    /// `10.0.0.1:9876;10.0.0.2:9876`. The list is refreshed every two minutes; if that fails, the
    /// last one stays in use.
    ///
    /// # Errors
    /// The URL is not `http://host[:port]/path`.
    pub fn http(url: &str) -> Result<Self, Error> {
        Ok(Self(Arc::new(Source::Http { url: parse(url)?, refresh: HTTP_REFRESH })))
    }

    /// Like [`Self::http`], with a custom refresh interval.
    ///
    /// # Errors
    /// The URL is not `http://host[:port]/path`, or the interval is zero.
    pub fn http_every(url: &str, refresh: Duration) -> Result<Self, Error> {
        if refresh.is_zero() {
            return Err(ConfigError::Zero { setting: "the discovery interval" }.into());
        }
        Ok(Self(Arc::new(Source::Http { url: parse(url)?, refresh })))
    }

    /// Uses RocketMQ's precedence: the option, the environment, the HTTP endpoint.
    pub(crate) fn discover(option: Option<&str>) -> Result<Self, Error> {
        Self::discover_with(option, &|name| env::var(name).ok())
    }

    fn discover_with(
        option: Option<&str>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, Error> {
        if let Some(text) = option {
            return Self::fixed(text);
        }
        let set = |name| variable(name).filter(|text| !text.trim().is_empty());
        if let Some(text) = set(ADDRESS_VARIABLE) {
            return Self::fixed(&text);
        }
        match set(DOMAIN_VARIABLE) {
            Some(domain) => Self::http(&domain_url(domain.trim())),
            None => Err(ConfigError::NoAccessPoint.into()),
        }
    }

    /// The refresh interval; `None` for a fixed list.
    pub(crate) fn refresh(&self) -> Option<Duration> {
        match &*self.0 {
            Source::Fixed(_) => None,
            Source::Http { refresh, .. } => Some(*refresh),
        }
    }

    /// The current access points; never an empty list.
    pub(crate) async fn find(&self) -> Result<Vec<Address>, Error> {
        match &*self.0 {
            Source::Fixed(addresses) => Ok(addresses.clone()),
            Source::Http { url, .. } => fetch(url).await,
        }
    }
}

/// Expands `host` or `host:port` to a URL. A URL is returned unchanged.
fn domain_url(domain: &str) -> String {
    if domain.starts_with("http://") {
        return domain.to_owned();
    }
    if domain.contains(':') {
        format!("http://{domain}{DEFAULT_PATH}")
    } else {
        format!("http://{domain}:{DEFAULT_PORT}{DEFAULT_PATH}")
    }
}

fn parse(url: &str) -> Result<Url, ConfigError> {
    let invalid = || ConfigError::Url { url: url.to_owned() };
    let rest = url.trim().strip_prefix("http://").ok_or_else(invalid)?;
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
        None => (authority, 80),
    };
    // These would allow request injection.
    let is_illegal = |c: char| c.is_whitespace() || c.is_control();
    if host.is_empty() || host.contains(is_illegal) || path.contains(is_illegal) {
        return Err(invalid());
    }
    Ok(Url { host: host.to_owned(), port, path: format!("/{path}") })
}

async fn fetch(url: &Url) -> Result<Vec<Address>, Error> {
    let address = format!("{}:{}", url.host, url.port);
    let failed = |what: String| Error::transport(&address, tonic::Status::unavailable(what));
    proto::net::first_lookup(&address).await;
    let response = timeout(HTTP_TIMEOUT, get(url)).await;
    let response = response
        .map_err(|_| Error::Timeout { address: address.clone(), waited: HTTP_TIMEOUT })?
        .map_err(|error| failed(error.to_string()))?;
    let text = String::from_utf8_lossy(&response);
    Ok(address::list(text.trim_start().lines().next().unwrap_or_default())?)
}

/// The body of the endpoint's response. Any status but 200 is an error.
async fn get(url: &Url) -> Result<Bytes, BoxError> {
    let stream = proto::net::connect(&format!("{}:{}", url.host, url.port)).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // It ends when the request is complete or dropped.
    tokio::spawn(connection);
    let request = Request::get(&url.path)
        .header(header::HOST, format!("{}:{}", url.host, url.port))
        .header(header::ACCEPT, "text/plain")
        .header(header::CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    if response.status() != StatusCode::OK {
        return Err("the discovery endpoint did not respond with 200".into());
    }
    Ok(Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await?.to_bytes())
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Source::Fixed(addresses) => write!(f, "{addresses:?}"),
            Source::Http { url, .. } => write!(f, "http://{}:{}{}", url.host, url.port, url.path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(option: Option<&str>, set: &[(&str, &str)]) -> Result<String, Error> {
        let variable = |name: &str| {
            let found = set.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        Discovery::discover_with(option, &variable).map(|found| format!("{found:?}"))
    }

    #[test]
    fn an_option_beats_the_environment_and_that_the_endpoint() {
        let set = [("NAMESRV_ADDR", "b:2"), ("ROCKETMQ_NAMESRV_DOMAIN", "jmenv.example")];
        assert_eq!(found(Some("a:1"), &set).unwrap(), "[a:1]");
        assert_eq!(found(None, &set).unwrap(), "[b:2]");
        assert_eq!(found(None, &set[1..]).unwrap(), "http://jmenv.example:8080/rocketmq/nsaddr");
        assert!(matches!(found(None, &[]), Err(Error::Config(ConfigError::NoAccessPoint))));
    }

    #[test]
    fn urls_are_checked() {
        assert_eq!(format!("{:?}", Discovery::http("http://h/x?y").unwrap()), "http://h:80/x?y");
        for invalid in ["h/x", "https://h/x", "http:///x", "http://h:x/y", "http://h/a b"] {
            assert!(Discovery::http(invalid).is_err(), "{invalid}");
        }
    }

    async fn fetch_from(response: String) -> Result<String, Error> {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = parse(&format!("http://{}/x", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
            let _ = stream.write_all(response.as_bytes()).await;
        });
        fetch(&url).await.map(|found| format!("{found:?}"))
    }

    #[tokio::test]
    async fn only_a_short_response_with_status_200_counts() {
        let plain = "HTTP/1.0 200 OK\r\nA: b\r\n\r\na:1;b:2\n";
        assert_eq!(fetch_from(plain.into()).await.unwrap(), "[a:1, b:2]");
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na:1\r\n0\r\n\r\n";
        assert_eq!(fetch_from(chunked.into()).await.unwrap(), "[a:1]");
        let long = format!("{plain}{}", "x".repeat(MAX_RESPONSE_BYTES));
        for bad in ["HTTP/1.1 404 Not Found\r\n\r\na:1", "a:1", &long] {
            assert!(fetch_from(bad.into()).await.is_err(), "{bad:.30}");
        }
    }
}
