//! The console's settings, the same on both servers.

use gateway_core::layers::{Key, key};

/// Documents `console`.
pub const CONSOLE_KEY: Key = key(
    "console",
    "HTTP address of the web console. With auth.mode off it is read-only unless the address is\nloopback. Empty: off; --dev turns it on.",
);
/// Documents `console_hosts`.
pub const HOSTS_KEY: Key = key(
    "console_hosts",
    "Host names by which browsers reach the console: NAME,NAME. IP addresses, localhost and the\nhost in `console` are always accepted; any other Host header is refused.",
);

/// The console's address with `--dev`.
pub const DEV_ADDRESS: &str = "127.0.0.1:9880";

pub(crate) fn hosts(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|host| !host.is_empty())
}

/// Validates `console_hosts`.
///
/// # Errors
/// An entry is not a host name.
pub fn check_hosts(list: &str) -> Result<(), &'static str> {
    let is_name = |host: &str| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    if hosts(list).all(is_name) {
        Ok(())
    } else {
        Err("expected host names without scheme, port or wildcard, separated by commas")
    }
}
