//! Read access to a snapshot's files.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use proto::backup_rpc::{File, Manifest};

use crate::snapshot::store::StoredSnapshot;

/// A snapshot whose files stay until this is dropped. Unlike [`Backup`](crate::Backup), it does not
/// keep the log from being purged.
#[derive(Debug)]
pub struct SnapshotFiles(pub(crate) Arc<StoredSnapshot>);

impl SnapshotFiles {
    /// The directory of the state files.
    pub fn dir(&self) -> PathBuf {
        self.0.state()
    }

    /// A backup manifest with the group, the last entry, the membership and the state files.
    pub fn manifest(&self) -> Manifest {
        let manifest = &self.0.manifest;
        let files = manifest.files.iter();
        Manifest {
            group_id: Bytes::copy_from_slice(&manifest.group.0.to_be_bytes()),
            term: manifest.last.term.0,
            index: manifest.last.index.0,
            membership: manifest.membership.clone(),
            state: files
                .map(|file| File { name: file.name.clone(), len: file.len, crc: file.crc })
                .collect(),
            ..Manifest::default()
        }
    }
}
