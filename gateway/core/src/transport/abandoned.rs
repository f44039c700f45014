//! Tells a handshake that the peer abandoned from one that either side refused.

use std::io::{self, ErrorKind};

use rustls::AlertDescription::{CloseNotify, UserCanceled};

/// Whether a TLS or node handshake failed only because the peer gave up or is gone. Such a failure
/// says nothing about certificates or secrets.
pub(crate) fn is_abandoned(error: &io::Error) -> bool {
    // A TLS library that is closed during a handshake can first send one of these alerts.
    let tls_error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    if let Some(tls_error) = tls_error {
        return matches!(tls_error, rustls::Error::AlertReceived(CloseNotify | UserCanceled));
    }

    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
            | ErrorKind::NotConnected
            | ErrorKind::WriteZero
            | ErrorKind::TimedOut
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
    )
}
