//! Settings of an access point.

use std::time::Duration;

/// How QueryRoute presents the cluster to clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RouteMode {
    /// Every queue is at the address that the client dialled, and that node forwards. A leader
    /// failure costs clients only the election time.
    #[default]
    AccessPoint,
    /// Producers that support it are spread over the replicas, each under its own broker name;
    /// consumers stay at the address that they dialled.
    Split,
    /// Every queue is at its leader's advertised address. Saves a hop, but clients may keep using a
    /// dead address.
    Direct,
}

/// A string that is not a route mode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("route mode {0:?} is none of access-point, split, direct")]
pub struct UnknownRouteMode(pub String);

impl std::str::FromStr for RouteMode {
    type Err = UnknownRouteMode;

    fn from_str(text: &str) -> Result<Self, UnknownRouteMode> {
        match text {
            "access-point" => Ok(Self::AccessPoint),
            "split" => Ok(Self::Split),
            "direct" => Ok(Self::Direct),
            _ => Err(UnknownRouteMode(text.to_owned())),
        }
    }
}

impl std::fmt::Display for RouteMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Self::AccessPoint => "access-point",
            Self::Split => "split",
            Self::Direct => "direct",
        })
    }
}

/// Settings of a [`crate::Gateway`].
#[derive(Debug, Clone)]
pub struct Config {
    /// Identifies this access point to leaders while it runs. Any string that is unique in the
    /// cluster, such as its advertised address.
    pub access_point: String,
    /// Differs on every start.
    pub boot_id: u64,
    pub route_mode: RouteMode,
    /// How long a request waits for a leader before it fails as not applied. Below the clients' 3 s
    /// send timeout.
    pub hold: Duration,
    /// Maximum number of concurrent clients.
    pub clients_max: usize,
}

/// Default of [`Config::hold`]: below the send deadline of the official clients, with a margin for
/// the response.
pub const HOLD: Duration = Duration::from_millis(2500);

/// Default of [`Config::clients_max`]. Each connected client costs a few KiB.
pub const CLIENTS_MAX: usize = 20_000;

impl Config {
    /// The default settings.
    pub fn new(access_point: impl Into<String>, boot_id: u64) -> Self {
        Self {
            access_point: access_point.into(),
            boot_id,
            route_mode: RouteMode::default(),
            hold: HOLD,
            clients_max: CLIENTS_MAX,
        }
    }
}
