//! The checks on every request, and the security headers of every response.

use std::{net::IpAddr, sync::Arc, time::Duration};

use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, uri::Authority},
    middleware::Next,
    response::{IntoResponse, Response},
};
use tokio::time::timeout;

use super::App;

/// Maximum time from a request's header to its response.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    // With no-referrer, browsers send `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) async fn check(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let mut response = match refusal(&app.hosts, &request) {
        Some(refusal) => refusal.into_response(),
        None => timeout(REQUEST_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
            (StatusCode::GATEWAY_TIMEOUT, "the request timed out\n").into_response()
        }),
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn refusal(hosts: &[String], request: &Request) -> Option<(StatusCode, &'static str)> {
    let host = request.headers().get(header::HOST);
    let authority = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let Some(authority) = authority.filter(|authority| is_own(hosts, authority)) else {
        let why = "unknown Host header; add this name to the setting console_hosts\n";
        return Some((StatusCode::MISDIRECTED_REQUEST, why));
    };
    let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
    (!only_reads && !is_same_origin(request.headers(), &authority))
        .then_some((StatusCode::FORBIDDEN, "cross-site request refused\n"))
}

/// DNS rebinding needs a name that the attacker controls, so any IP address is accepted.
fn is_own(hosts: &[String], authority: &Authority) -> bool {
    let host = authority.host();
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || hosts.iter().any(|own| own.eq_ignore_ascii_case(host))
}

/// Browsers send `Origin` with every POST, and `Sec-Fetch-Site` too over HTTPS and to loopback.
fn is_same_origin(headers: &HeaderMap, authority: &Authority) -> bool {
    let origin = headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok());
    let origin = origin.and_then(|origin| origin.split_once("://"));
    origin.is_some_and(|(_, host)| authority == host)
        && headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin")
}
