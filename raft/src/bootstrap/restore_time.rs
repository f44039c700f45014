//! The time at which a restore of this replica began. A restore writes the same log on every
//! replica, so the log cannot have it, and its first entry may come much later.

use std::path::Path;
use std::{fs, io};

use proto::Timestamp;
use proto::replace_file;

/// Holds the time as text, in ms since 1970.
const FILE: &str = "restored";

pub(crate) fn store(data_dir: &Path, time: Timestamp) -> io::Result<()> {
    let text = time.0.to_string();
    replace_file(&data_dir.join(FILE), &data_dir.join("restored.new"), text.as_bytes())
}

/// `None` if the replica has joined its group, or was restored by a release before 0.1.5.
pub(crate) fn load(data_dir: &Path) -> Option<Timestamp> {
    fs::read_to_string(data_dir.join(FILE)).ok()?.parse().ok().map(Timestamp)
}
