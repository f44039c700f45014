//! Settings that start a broker, but probably do not do what was meant.

use std::collections::BTreeMap;

use super::{Config, Size};

/// The layer that set each key.
type Origins = BTreeMap<String, String>;

/// Restores the default of each size limit that is 0, and returns a warning for each. Such a limit
/// would refuse the messages, whereas 0 often means "no limit".
pub(super) fn replace_zero_sizes(config: &mut Config, origins: &Origins) -> Vec<String> {
    let default = Config::default();
    let mut keys = Vec::new();
    if config.limits.send_bytes == Size(0) {
        config.limits.send_bytes = default.limits.send_bytes;
        keys.push("limits.send_bytes");
    }
    if config.limits.receive_bytes == Size(0) {
        config.limits.receive_bytes = default.limits.receive_bytes;
        keys.push("limits.receive_bytes");
    }
    if config.classic.max_message_size == 0 {
        config.classic.max_message_size = default.classic.max_message_size;
        keys.push("remoting.max_message_size");
    }
    let warning = |key| {
        let origin = set_in(key, origins);
        format!("{key} = 0{origin}: this limit cannot be turned off, so it keeps its default")
    };
    keys.into_iter().map(warning).collect()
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
