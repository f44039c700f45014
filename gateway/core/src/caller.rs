//! The identity, addresses and deadline of a request's caller.

use std::{
    borrow::Cow,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, Instant},
};

use proto::{
    ClientId, header,
    hop::{self, CallId},
    operator,
    scope::Scope,
    users::Permission,
    v2::Language,
};
use tonic::{
    Extensions, Request,
    metadata::{AsciiMetadataValue, MetadataMap},
};

use crate::{
    auth::{Access, Declared, Denial},
    listener::ConnectionInfo,
};

/// The metadata and connection info of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    /// `x-mq-client-id`; `None` when absent or blank.
    pub client_id: Option<ClientId>,
    /// `x-mq-language`, as claimed by the client.
    pub language: Language,
    /// `x-mq-client-version` as sent, possibly empty.
    pub version: String,
    /// The remote address: the client, or the node that forwarded for it.
    pub peer: SocketAddr,
    /// The local address; unspecified if the transport has no addresses.
    pub local: SocketAddr,
    /// The index of the listener that accepted the connection. It selects which of a node's
    /// addresses the caller is given.
    pub listener: usize,
    /// The caller's deadline. A caller that sets none gets [`NO_DEADLINE`].
    pub deadline: Instant,
    /// Whether another node forwarded the request. If so it is served here or refused, never
    /// forwarded again.
    pub hop: bool,
    /// Identifies a receive call to the leader that serves it.
    pub call: Option<CallId>,
    /// An operator's HMAC token, which is forwarded with the request: see [`proto::operator`].
    pub operator: Option<AsciiMetadataValue>,
    /// The scope that an admin call is limited to.
    pub scope: Scope,
    /// The principal and its permissions; `None` while `auth.mode` is off, and for this node itself.
    pub access: Option<Access>,
    /// Whether the caller sent [`header::BULK_RECEIVE`].
    pub bulk_receive: bool,
}

/// The timeout of a request without a deadline.
pub(crate) const NO_DEADLINE: Duration = Duration::from_secs(30);

/// Longer timeouts are capped at this. Clients send up to 60 years for Telemetry, which has no
/// deadline here anyway; the cap keeps clock arithmetic from overflowing.
pub(crate) const DEADLINE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

const UNSPECIFIED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

impl Caller {
    /// Reads a request's metadata and connection info. Never fails: a missing or malformed header
    /// is treated as absent, because clients differ in what they send.
    pub fn of<T>(request: &Request<T>) -> Self {
        Self::from_parts(request.metadata(), request.extensions())
    }

    /// Not generic, so that it is compiled once and not for each RPC.
    fn from_parts(metadata: &MetadataMap, extensions: &Extensions) -> Self {
        let timeout = text(metadata, "grpc-timeout").and_then(parse_timeout);
        let info = extensions.get::<ConnectionInfo>();
        let access = extensions.get::<Access>();
        let client_id =
            |id| access.map_or(Cow::Borrowed(id), |access| access.client_id(id)).parse().ok();
        Self {
            client_id: text(metadata, header::CLIENT_ID).and_then(client_id),
            language: text(metadata, header::LANGUAGE).map_or(Language::Unspecified, language),
            version: text(metadata, header::CLIENT_VERSION).unwrap_or_default().to_owned(),
            peer: info.and_then(|info| info.peer).unwrap_or(UNSPECIFIED),
            local: info.and_then(|info| info.local).unwrap_or(UNSPECIFIED),
            listener: info.map_or(0, |info| info.listener),
            deadline: Instant::now() + timeout.unwrap_or(NO_DEADLINE).min(DEADLINE_MAX),
            hop: metadata.contains_key(hop::HOP),
            call: metadata.contains_key(hop::HOP).then(|| hop::call_id(metadata)).flatten(),
            operator: metadata.get(operator::TOKEN_HEADER).cloned(),
            scope: Scope::read(metadata),
            access: access.cloned(),
            bulk_receive: metadata.contains_key(header::BULK_RECEIVE),
        }
    }

    /// The client whose quotas a request counts against. A user's request without a client id gets
    /// one, so that it cannot avoid the user's quota.
    pub fn charged_client(&self) -> Option<Cow<'_, ClientId>> {
        let anonymous = || format!("{}:-", self.access.as_ref()?.tenant()?).parse().ok();
        self.client_id.as_ref().map(Cow::Borrowed).or_else(|| anonymous().map(Cow::Owned))
    }

    /// The caller of this node's own requests.
    pub fn this_node(deadline: Instant) -> Self {
        Self {
            client_id: None,
            language: Language::Unspecified,
            version: String::new(),
            peer: UNSPECIFIED,
            local: UNSPECIFIED,
            listener: 0,
            deadline,
            hop: false,
            call: None,
            operator: None,
            scope: Scope::default(),
            access: None,
            bulk_receive: false,
        }
    }

    /// Checks that the caller may make this request. A request is not routed until it is
    /// authorized.
    ///
    /// # Errors
    /// The caller lacks a permission.
    pub fn authorize<R: Declared>(&mut self, request: &R) -> Result<(), Denial> {
        self.access
            .as_mut()
            .map_or(Ok(()), |access| access.authorize(R::OPERATION, request.permissions()))
    }

    /// Whether the caller has a permission beyond those of its request. Nothing is audited.
    pub fn may(&self, permission: &Permission) -> bool {
        self.access.as_ref().is_none_or(|access| access.may(permission))
    }

    /// Checks that the caller may open a stream, whose requests are authorized one by one.
    pub(crate) fn authorize_stream(&mut self, operation: &'static str) -> Result<(), Denial> {
        self.access.as_mut().map_or(Ok(()), |access| access.authorize(operation, Vec::new()))
    }

    /// Returns when the caller loses the permissions that it was last authorized for.
    pub async fn revoked(&self) -> Denial {
        match &self.access {
            Some(access) => access.revoked().await,
            None => std::future::pending().await,
        }
    }

    /// The time left until the deadline.
    pub fn remaining(&self, now: Instant) -> Duration {
        self.deadline.saturating_duration_since(now)
    }
}

fn text<'a>(metadata: &'a MetadataMap, key: &str) -> Option<&'a str> {
    metadata.get(key).and_then(|value| value.to_str().ok())
}

/// Parses the names that the official clients send; Node.js reports itself as HTTP.
fn language(text: &str) -> Language {
    match text {
        "JAVA" => Language::Java,
        "CPP" => Language::Cpp,
        "DOTNET" | "DOT_NET" => Language::DotNet,
        "GO" | "GOLANG" => Language::Golang,
        "RUST" => Language::Rust,
        "PYTHON" => Language::Python,
        "PHP" => Language::Php,
        "HTTP" | "NODE_JS" => Language::NodeJs,
        "RUBY" => Language::Ruby,
        "OBJECTIVE_C" => Language::ObjectiveC,
        "DART" => Language::Dart,
        "KOTLIN" => Language::Kotlin,
        _ => Language::Unspecified,
    }
}

/// `grpc-timeout`: one to eight digits and a unit. `None` for anything else.
pub(crate) fn parse_timeout(text: &str) -> Option<Duration> {
    let unit = text.chars().next_back()?;
    let digits = text.strip_suffix(unit)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let amount: u64 = digits.parse().ok()?;
    // Eight digits of hours are 3.6e11 seconds: no unit overflows.
    match unit {
        'H' => Some(Duration::from_secs(amount * 3600)),
        'M' => Some(Duration::from_secs(amount * 60)),
        'S' => Some(Duration::from_secs(amount)),
        'm' => Some(Duration::from_millis(amount)),
        'u' => Some(Duration::from_micros(amount)),
        'n' => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_eight_digits_and_a_unit() {
        let cases = [
            ("3S", Some(Duration::from_secs(3))),
            ("2999m", Some(Duration::from_millis(2999))),
            ("31536000M", Some(Duration::from_secs(31_536_000 * 60))),
            ("99999999H", Some(Duration::from_secs(99_999_999 * 3600))),
            ("10u", Some(Duration::from_micros(10))),
            ("7n", Some(Duration::from_nanos(7))),
            ("123456789S", None),
            ("S", None),
            ("", None),
            ("3", None),
            ("-3S", None),
            ("3s", None),
            ("3é", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_timeout(text), expected, "{text}");
        }
    }

    #[test]
    fn a_far_deadline_is_cut_and_a_missing_one_is_given() {
        let mut far = Request::new(());
        far.metadata_mut().insert("grpc-timeout", "31536000M".parse().expect("ascii"));
        let now = Instant::now();
        assert!(Caller::of(&far).remaining(now) > DEADLINE_MAX - Duration::from_secs(1));
        assert!(Caller::of(&Request::new(())).remaining(now) >= NO_DEADLINE);
    }

    #[test]
    fn a_blank_client_id_is_none() {
        let mut request = Request::new(());
        request.metadata_mut().insert(header::CLIENT_ID, "".parse().expect("ascii"));
        assert_eq!(Caller::of(&request).client_id, None);
    }

    #[test]
    fn node_js_calls_itself_http() {
        assert_eq!(language("HTTP"), Language::NodeJs);
        assert_eq!(language("something new"), Language::Unspecified);
    }
}
