//! The identity of this build: its version, commit and feature level.

use std::sync::OnceLock;

use crate::admin::BuildInfo;

/// The highest feature level that this release supports.
pub const FEATURE_LEVEL: u32 = 12;

/// The commit of a build that was given none.
const UNKNOWN_COMMIT: &str = "unknown";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Sets the commit; each `main` calls it first, with `option_env!("RAFTMQ_COMMIT")`. The libraries
/// do not read that variable, so that a new commit does not recompile them.
pub fn set_commit(commit: Option<&'static str>) {
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        COMMIT.get_or_init(|| commit);
    }
}

/// This build.
pub fn current() -> BuildInfo {
    BuildInfo {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: COMMIT.get().copied().unwrap_or(UNKNOWN_COMMIT).to_owned(),
        feature_level: FEATURE_LEVEL,
    }
}

/// A build as text.
pub fn describe(build: &BuildInfo) -> String {
    let BuildInfo { version, commit, feature_level } = build;
    if commit.is_empty() {
        return version.clone();
    }
    format!("{version} (commit {commit}, feature level {feature_level})")
}

/// The text that `--version` prints after the program's name.
pub fn version_text() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    TEXT.get_or_init(|| describe(&current()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_without_a_commit_says_so() {
        set_commit(None);
        set_commit(Some(""));
        let version = env!("CARGO_PKG_VERSION");
        let expected = format!("{version} (commit unknown, feature level {FEATURE_LEVEL})");
        assert_eq!(version_text(), expected);
    }
}
