//! The `members` file: the last known addresses of the group's members.
//!
//! Without it, a replica whose state is lost or stale and whose log needs repair would contact its
//! configured peers, which may have been replaced long ago. Peers must prove that they belong to
//! the group, so a wrong file does no harm.
//! ```text
//! raftmq members 1
//! 1 10.0.0.1:40911
//! 4 10.0.0.4:40911
//! checksum 89abcdef
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto::{ErrorChain, replace_file};

use super::applied::AppliedMembership;
use crate::NodeId;
use crate::blocking::run_blocking;
use crate::snapshot::{self, failed};

const FILE: &str = "members";
const HEADING: &str = "raftmq members 1";

type Members = BTreeMap<NodeId, String>;

/// Empty if the file is missing or corrupt.
pub(crate) fn load(data_dir: &Path) -> Members {
    let text = fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    parse(&text).unwrap_or_default()
}

/// Rewrites the file whenever the membership changes.
pub(crate) async fn persist(applied_members: Arc<AppliedMembership>, data_dir: PathBuf) {
    let mut changes = applied_members.changed();
    let mut saved = load(&data_dir);
    loop {
        let applied = changes.borrow_and_update().clone();
        let members: Members =
            applied.nodes.into_iter().map(|(id, node)| (id, node.raft_addr)).collect();
        if !members.is_empty() && members != saved {
            let text = text(&members);
            let dir = data_dir.clone();
            match run_blocking(move || store(&dir, &text)).await {
                Ok(()) => saved = members,
                // The old file is better than none, and the next change retries.
                Err(error) => {
                    tracing::warn!(error = %ErrorChain(&error), "failed to save the member list");
                }
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn store(data_dir: &Path, text: &str) -> Result<(), snapshot::Error> {
    let temporary = data_dir.join("members.new");
    replace_file(&data_dir.join(FILE), &temporary, text.as_bytes())
        .map_err(failed("write", &temporary))
}

fn text(members: &Members) -> String {
    let lines = members.iter().map(|(id, addr)| format!("{id} {addr}\n"));
    let text = format!("{HEADING}\n{}", lines.collect::<String>());
    let checksum = crc32fast::hash(text.as_bytes());
    format!("{text}checksum {checksum:08x}\n")
}

fn parse(content: &str) -> Option<Members> {
    let lines = content.strip_prefix(HEADING)?.lines().skip(1);
    let member = |line: &str| {
        let (id, addr) = line.split_once(' ')?;
        Some((NodeId(id.parse().ok()?), addr.to_owned()))
    };
    let members = lines.map_while(member).collect();
    (text(&members) == content).then_some(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_as_they_were_written_and_a_damaged_file_names_nobody() {
        let dir = tempfile::tempdir().unwrap();
        assert!(load(dir.path()).is_empty(), "there is no file");
        let members =
            Members::from([(NodeId(1), "10.0.0.1:1".to_owned()), (NodeId(12), "[::1]:2".into())]);
        let text = text(&members);
        store(dir.path(), &text).unwrap();
        assert_eq!(load(dir.path()), members);
        for at in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            fs::write(dir.path().join(FILE), bytes).unwrap();
            assert!(load(dir.path()).is_empty(), "byte {at}");
            fs::write(dir.path().join(FILE), &text[..at]).unwrap();
            assert!(load(dir.path()).is_empty(), "the first {at} bytes");
        }
    }
}
