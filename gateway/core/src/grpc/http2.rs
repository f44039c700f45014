//! HTTP/2 settings of the gRPC server, tuned for the official clients.

use std::time::Duration;

use hyper::server::conn::http2::Builder;
use hyper_util::rt::TokioTimer;

use crate::routing::endpoints::DialledAuthority;

/// Maximum concurrent calls per connection. Each long poll holds one, and clients use one
/// connection for all their polls.
const CALLS_PER_CONNECTION: u32 = 16_384;

/// HTTP/2 receive windows in bytes: per call, and per connection.
const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// Maximum HTTP/2 frame size. The client makes a system call for each frame.
const FRAME: u32 = 64 * 1024;

/// A connection whose peer has vanished is closed after the ping interval plus its timeout.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum reset streams pending acceptance. One client library cancels and repeats all its polls
/// every five seconds.
const CANCELLED_CALLS: usize = 4096;

/// Records the `:authority` of a call as a [`DialledAuthority`] extension.
pub(super) fn record_authority(
    mut request: http::Request<tonic::body::Body>,
) -> http::Request<tonic::body::Body> {
    let authority = request.uri().authority().map(|authority| authority.as_str().to_owned());
    if let Some(authority) = authority {
        request.extensions_mut().insert(DialledAuthority(authority));
    }
    request
}

/// The windows, limits and keep-alive of a connection.
pub(super) fn settings<E>(executor: E) -> Builder<E> {
    let mut builder = Builder::new(executor);
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME)
        .max_concurrent_streams(CALLS_PER_CONNECTION)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .max_pending_accept_reset_streams(CANCELLED_CALLS)
        // As in tonic: late frames of refused calls must not end a connection that lives for years.
        .max_local_error_reset_streams(None)
        .auto_date_header(false);
    builder
}
