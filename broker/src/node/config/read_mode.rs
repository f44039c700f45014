//! The setting `read.mode`, which has more values than [`ReadMode`].

use gateway::server_config::Setting;

use super::ReadMode;

pub(crate) const READ_MODE: Setting<Reads> = Setting::new(
    "read.mode",
    "replica",
    "The replica that serves pulls and queries. replica: the one that is asked serves classic pulls,\nwith every acknowledged message; the leader serves the rest. leader: all reads, linearizably.\nfollower: the one that is asked serves all, and may lack the newest messages.",
    |text| match text {
        "replica" => Ok(Reads::Replica),
        "leader" => Ok(Reads::Leader),
        "follower" => Ok(Reads::Follower),
        _ => Err("expected replica, leader or follower".to_owned()),
    },
);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    Replica,
    Leader,
    Follower,
}

impl Reads {
    /// The mode of all reads but classic pulls.
    pub(super) fn mode(self) -> ReadMode {
        match self {
            Self::Replica | Self::Leader => ReadMode::Leader,
            Self::Follower => ReadMode::Follower,
        }
    }
}
