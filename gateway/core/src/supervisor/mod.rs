//! systemd's notification protocol: the end of a start, the result of a reload, the priority of each
//! log line, and whether a restart can cure the error that ends the server.
//!
//! Each part is active only if systemd has set its variable. So a server that is started by hand or
//! in a container uses none of them.
//! `docs/decisions/0058-a-start-ends-with-readiness.md` has the reasons.

mod exit;
pub(crate) mod journal;
mod runtime_files;
mod start;

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use sd_notify::NotifyState;
use tracing::debug;

use proto::ErrorChain;

pub(crate) use self::runtime_files::record_reload;
pub use self::{
    exit::{Failure, report_failure},
    runtime_files::record_ready_stop,
    start::{Readiness, report_readiness, start_failure},
};

/// Whether the unit has `Type=notify`.
fn is_listening() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Sets the line that `systemctl status` shows, and sends `others` with it.
fn notify(status: &str, others: &[NotifyState<'_>]) {
    let line = one_line(status);
    let states = [&[NotifyState::Status(&line)], others].concat();

    if let Err(error) = send(&states) {
        debug!(error = %ErrorChain(&error), "failed to notify systemd");
    }
}

/// The library takes the name of an abstract socket, `@name`, for a path.
fn send(states: &[NotifyState<'_>]) -> io::Result<()> {
    let socket = std::env::var_os("NOTIFY_SOCKET").unwrap_or_default();
    let Some(name) = socket.as_bytes().strip_prefix(b"@") else { return sd_notify::notify(states) };

    let lines: Vec<_> = states.iter().map(ToString::to_string).collect();
    let address = SocketAddr::from_abstract_name(name)?;
    UnixDatagram::unbound()?.send_to_addr(lines.join("\n").as_bytes(), &address).map(drop)
}

/// A line break would begin another assignment of the notification.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
