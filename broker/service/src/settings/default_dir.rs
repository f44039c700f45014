//! The default data directory. It does not depend on the working directory, or a restart from
//! elsewhere would start an empty broker.

use std::path::{Path, PathBuf};

use super::ConfigError;
use crate::store::data_dir::{LOST_FOUND, RAFT_DIR};

/// Under the home directory, beside RocketMQ's `store`.
const NAME: &str = "raftmq-store";

/// `HOME`, or else the user's entry in the password database.
pub(super) fn home(environment: &[(String, String)]) -> Option<PathBuf> {
    let set = environment.iter().find(|(name, value)| name == "HOME" && !value.is_empty());
    set.map(|(_, home)| home.into()).or_else(std::env::home_dir)
}

/// `relative` is the default of earlier releases. It is kept if it holds a broker's data, or is an
/// empty directory, such as a new volume, while the fixed default is unused.
pub(super) fn choose(
    relative: &Path,
    home: Option<&Path>,
    warnings: &mut Vec<String>,
) -> Result<PathBuf, ConfigError> {
    let fixed = home.map(|home| home.join(NAME));
    let has_data = |dir: &Path| dir.join(RAFT_DIR).exists();
    let is_empty = relative.read_dir().is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == LOST_FOUND))
    });
    if has_data(relative) || is_empty && !fixed.as_deref().is_some_and(has_data) {
        let found = std::path::absolute(relative).unwrap_or_else(|_| relative.to_owned());
        warnings.push(format!(
            "data_dir (storePathRootDir) is not set: using {}. Set it, because a start from another \
             working directory will not find this data",
            found.display()
        ));
        return Ok(found);
    }
    fixed.ok_or(ConfigError::Missing {
        key: "data_dir",
        hint: "this user has no home directory; give --data-dir or storePathRootDir",
    })
}

#[cfg(test)]
mod tests {
    use std::fs::create_dir_all;

    use super::*;

    #[test]
    fn the_relative_directory_is_used_only_if_it_was_meant_for_a_broker() {
        let home = tempfile::tempdir().unwrap();
        let relative = home.path().join("data");
        let fixed = home.path().join(NAME);
        let chosen = || {
            let mut warnings = Vec::new();
            (choose(&relative, Some(home.path()), &mut warnings).unwrap(), warnings.len())
        };
        assert_eq!(chosen(), (fixed.clone(), 0));
        let homeless = choose(&relative, None, &mut Vec::new()).unwrap_err().to_string();
        assert!(homeless.contains("--data-dir"), "{homeless}");
        create_dir_all(relative.join(LOST_FOUND)).unwrap();
        assert_eq!(chosen(), (relative.clone(), 1), "a new volume");
        create_dir_all(fixed.join(RAFT_DIR)).unwrap();
        assert_eq!(chosen(), (fixed, 0), "an empty directory does not hide data");
        create_dir_all(relative.join(RAFT_DIR)).unwrap();
        assert_eq!(chosen(), (relative.clone(), 1));
    }
}
