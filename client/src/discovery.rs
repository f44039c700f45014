//! Discovery of access points: from code, an option, the environment or an HTTP endpoint.

use std::{env, fmt, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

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
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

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
    match domain.contains(':') {
        true => format!("http://{domain}{DEFAULT_PATH}"),
        false => format!("http://{domain}:{DEFAULT_PORT}{DEFAULT_PATH}"),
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
    let response = timeout(HTTP_TIMEOUT, get(url)).await;
    let response = response
        .map_err(|_| Error::Timeout { address: address.clone(), waited: HTTP_TIMEOUT })?
        .map_err(|error| failed(error.to_string()))?;
    let line = body(&response)
        .ok_or_else(|| failed("the discovery endpoint did not respond with 200".to_owned()))?;
    Ok(address::list(line.lines().next().unwrap_or_default())?)
}

/// Uses HTTP/1.0, so that the response is not chunked.
async fn get(url: &Url) -> std::io::Result<String> {
    let mut stream = TcpStream::connect((url.host.as_str(), url.port)).await?;
    let request = format!(
        "GET {} HTTP/1.0\r\nHost: {}:{}\r\nAccept: text/plain\r\nConnection: close\r\n\r\n",
        url.path, url.host, url.port
    );
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// The body of a response with status 200.
fn body(response: &str) -> Option<&str> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split_ascii_whitespace().nth(1)?;
    (head.starts_with("HTTP/1.") && status == "200").then_some(body.trim_start())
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

    #[test]
    fn only_a_good_answer_counts() {
        assert_eq!(body("HTTP/1.1 200 OK\r\nA: b\r\n\r\na:1;b:2\n"), Some("a:1;b:2\n"));
        assert_eq!(body("HTTP/1.1 404 Not Found\r\n\r\na:1"), None);
        assert_eq!(body("a:1"), None);
    }
}
