//! `mqadmin` at a cluster's first NameServer, with files in the test's directory.

use std::fs;

use serde_json::Value;
use tests::Cluster;
use tests::mqadmin::{self, TIMEOUT};

pub(super) struct Shell<'a>(pub(super) &'a Cluster);

impl Shell<'_> {
    /// The exit code and the output.
    pub(super) async fn run(&self, line: &str) -> (i32, String) {
        mqadmin::run(self.0, &self.0.nameservers[0].address.to_string(), line, TIMEOUT).await
    }

    pub(super) async fn ok(&self, line: &str) -> String {
        self.exits(0, line).await
    }

    pub(super) async fn exits(&self, expected: i32, line: &str) -> String {
        let (code, output) = self.run(line).await;
        assert_eq!(code, expected, "{line}: {output}");
        output
    }

    pub(super) async fn json(&self, line: &str) -> Value {
        crate::delivery::admin(self.0, line).await
    }

    /// Writes a file, and returns its path.
    pub(super) fn file(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        let path = self.0.scratch.path().join(name);
        fs::write(&path, contents).expect("a file");
        path.display().to_string()
    }
}

#[track_caller]
pub(super) fn assert_has(output: &str, expected: &str) {
    assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
}
