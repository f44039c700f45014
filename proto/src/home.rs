//! Expands `~` in paths that no shell has expanded.

use std::path::{Path, PathBuf};

/// Other spellings of the home directory: Java's, as RocketMQ's documentation writes it, and the
/// shell's.
const VARIABLES: [&str; 3] = ["${user.home}", "${HOME}", "$HOME"];

/// Replaces a leading `~`, `${user.home}` or `$HOME` with `home`, or else the user's home
/// directory. A path that already holds data is returned as it is: earlier releases took it
/// literally.
///
/// # Errors
/// The path begins with `~` and the user has no home directory, or it has the form `~NAME`.
pub fn expand(path: &Path, home: Option<&Path>) -> Result<PathBuf, String> {
    let holds_data =
        || path.is_file() || path.read_dir().is_ok_and(|mut entries| entries.next().is_some());
    let home = || home.map(Path::to_owned).or_else(std::env::home_dir);
    if let Some(rest) = VARIABLES.iter().find_map(|variable| path.strip_prefix(variable).ok()) {
        let home = home().filter(|_| !holds_data());
        return Ok(home.map_or_else(|| path.to_owned(), |home| home.join(rest)));
    }
    if !path.to_string_lossy().starts_with('~') || holds_data() {
        return Ok(path.to_owned());
    }
    let rest = path.strip_prefix("~").map_err(|_| "only ~/ is expanded; write an absolute path")?;
    Ok(home().ok_or("this user has no home directory; write an absolute path")?.join(rest))
}
