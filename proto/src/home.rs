//! Expands `~` in paths that no shell has expanded.

use std::path::{Path, PathBuf};

/// Replaces a leading `~` with `home`, or else the user's home directory. A path that already
/// holds data is returned as it is: earlier releases took it literally.
///
/// # Errors
/// The user has no home directory, or the path has the form `~NAME`.
pub fn expand(path: &Path, home: Option<&Path>) -> Result<PathBuf, String> {
    let holds_data = || path.is_file() || path.read_dir().is_ok_and(|mut it| it.next().is_some());
    if !path.to_string_lossy().starts_with('~') || holds_data() {
        return Ok(path.to_owned());
    }
    let rest = path.strip_prefix("~").map_err(|_| "only ~/ is expanded; write an absolute path")?;
    let home = home.map(Path::to_owned).or_else(std::env::home_dir);
    Ok(home.ok_or("this user has no home directory; write an absolute path")?.join(rest))
}
