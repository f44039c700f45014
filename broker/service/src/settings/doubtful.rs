//! Settings that start a broker, but probably do not do what was meant.

use std::collections::BTreeMap;

use gateway_core::{layers::Assignment, server_config::ServerConfig as _};

use super::Config;

/// The layer that set each key.
type Origins = BTreeMap<String, String>;

/// The assignment of the default to each size limit that is 0, with a warning. Such a limit would
/// refuse the messages, whereas 0 often means "no limit".
pub(super) fn zero_sizes(config: &Config, origins: &Origins) -> Vec<(Assignment, String)> {
    let sizes = [
        ("limits.send_bytes", config.limits.send_bytes.bytes()),
        ("limits.receive_bytes", config.limits.receive_bytes.bytes()),
        ("remoting.max_message_size", config.classic.max_message_size),
    ];
    let correction = |(key, _): (&str, usize)| {
        let value = Config::default().texts()[key].clone();
        let origin = set_in(key, origins);
        let warning =
            format!("{key} = 0{origin}: this limit cannot be turned off, so it is {value}");
        (Assignment { key: key.to_owned(), value, origin: "its default".to_owned() }, warning)
    };
    sizes.into_iter().filter(|(_, bytes)| *bytes == 0).map(correction).collect()
}

/// The warning for a `--dev` broker that has NameServers. `NAMESRV_ADDR` is often set for clients.
pub(super) fn joining_dev(config: &Config, origins: &Origins) -> Option<String> {
    let is_own =
        |address: &String| config.listen.0.contains(&address.replace("localhost:", "127.0.0.1:"));
    (config.dev && !config.namesrv.0.iter().all(is_own)).then(|| {
        format!(
            "this --dev broker joins the cluster of the NameServers {}{}. If they accept its name, \
             it shares topics and messages with that cluster. To run it alone, remove that setting",
            config.namesrv.0.join(";"),
            set_in("namesrv", origins)
        )
    })
}

fn set_in(key: &str, origins: &Origins) -> String {
    origins.get(key).map(|origin| format!(" (set in {origin})")).unwrap_or_default()
}
