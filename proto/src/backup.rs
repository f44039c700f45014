//! The directory layout of a backup. See `docs/protocol/backup-format.md`.
//!
//! ```text
//!   MANIFEST
//!   state/<crc>-<len>-<name>     state files, named by their content
//!   log/<base>.seg               segments; only a prefix of the last one is valid
//! ```

use crate::backup_rpc::{File, Manifest, Segment};
use crate::framed::{InvalidFile, Kind};

/// The file that lists the backup's contents. Unlisted files are ignored.
pub const MANIFEST: &str = "MANIFEST";
/// The subdirectory of state files.
pub const STATE: &str = "state";
/// The subdirectory of segments.
pub const LOG: &str = "log";

/// Version of the manifest and of the layout. Only a log with gaps is written as version 2.
const KIND: Kind = Kind { magic: *b"RMQB", version: 2 };
const KIND_WITHOUT_GAPS: Kind = Kind { version: 1, ..KIND };

/// The bytes of the file [`MANIFEST`].
#[must_use]
pub fn encode_manifest(manifest: &Manifest) -> Vec<u8> {
    let adjoin = |a: &Segment, b: &Segment| a.base.checked_add(a.len) == Some(b.base);
    let kind = if manifest.segments.is_sorted_by(adjoin) { KIND_WITHOUT_GAPS } else { KIND };
    kind.encode(manifest)
}

/// Decodes and validates a manifest. Its file names cannot escape the directory.
///
/// # Errors
/// It is corrupt, or from a newer release.
pub fn decode_manifest(bytes: &[u8]) -> Result<Manifest, InvalidFile> {
    let manifest: Manifest = KIND.decode(bytes)?;
    check(&manifest)?;
    Ok(manifest)
}

/// Checks the invariants of a manifest or an offer.
///
/// # Errors
/// The first violated invariant.
pub fn check(manifest: &Manifest) -> Result<(), InvalidFile> {
    if manifest.group_id.len() != 16 {
        return Err(InvalidFile::Damaged("it has no group id"));
    }
    if !manifest.state.iter().all(|file| is_plain(&file.name)) {
        return Err(InvalidFile::Damaged("a file name is not a plain name"));
    }
    let size = manifest.segment_size;
    let Some((last, whole)) = manifest.segments.split_last() else {
        return Err(InvalidFile::Damaged("it has no log"));
    };
    let follow =
        |a: &Segment, b: &Segment| a.base < b.base && (b.base - a.base).is_multiple_of(size);
    let ordered = manifest.segments.is_sorted_by(follow);
    if size == 0 || !ordered || whole.iter().any(|segment| segment.len != size) || last.len > size {
        return Err(InvalidFile::Damaged("its segments do not form a log"));
    }
    if end(manifest) < (manifest.term, manifest.index) {
        return Err(InvalidFile::Damaged("its log ends before its state"));
    }
    Ok(())
}

/// Term and index of the last entry of a manifest's log; zeros if it has none.
#[must_use]
pub fn end(manifest: &Manifest) -> (u64, u64) {
    manifest.segments.last().map_or((0, 0), |last| (last.last_term, last.last_index))
}

fn is_plain(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    !name.is_empty() && name.bytes().all(plain) && !name.starts_with('.')
}

/// The name in [`STATE`] of a file with this content.
#[must_use]
pub fn state_name(file: &File) -> String {
    format!("{:08x}-{}-{}", file.crc, file.len, file.name)
}

/// The name in [`LOG`] of a segment.
#[must_use]
pub fn segment_name(segment: &Segment) -> String {
    format!("{:020}.seg", segment.base)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn manifest() -> Manifest {
        let segment =
            |base, len, last_index| Segment { base, len, last_term: 3, last_index, crc: 9 };
        Manifest {
            cluster: "DefaultCluster".into(),
            broker_name: "broker-a".into(),
            group_id: Bytes::from_static(&[7; 16]),
            node_id: 2,
            term: 3,
            index: 99,
            membership: Bytes::from_static(b"members"),
            state: vec![File { name: "000007.sst".into(), len: 12, crc: 0x1234_5678 }],
            segment_size: 4096,
            segments: vec![segment(4096, 4096, 50), segment(8192, 100, 99)],
            taken_at_ms: 1,
            program: "0.1.0".into(),
        }
    }

    #[test]
    fn a_manifest_survives() {
        assert_eq!(decode_manifest(&encode_manifest(&manifest())), Ok(manifest()));
    }

    #[test]
    fn a_release_without_gaps_refuses_a_backup_with_one() {
        let mut with_gap = manifest();
        with_gap.segments[1].base += 4096;
        let bytes = encode_manifest(&with_gap);

        assert_eq!(decode_manifest(&bytes), Ok(with_gap));
        let refusal = InvalidFile::Newer { found: 2, supported: 1 };
        assert_eq!(KIND_WITHOUT_GAPS.decode::<Manifest>(&bytes), Err(refusal));
    }

    #[test]
    fn what_cannot_be_a_backup_is_refused() {
        let refused = |change: fn(&mut Manifest)| {
            let mut manifest = manifest();
            change(&mut manifest);
            decode_manifest(&encode_manifest(&manifest)).unwrap_err();
        };
        refused(|m| m.group_id.clear());
        refused(|m| m.state[0].name = "../x".into());
        refused(|m| m.state[0].name = ".x".into());
        refused(|m| m.segments.clear());
        refused(|m| m.segments[1].base += 8);
        refused(|m| m.segments[1].base -= 4096);
        refused(|m| m.segments[0].len -= 1);
        refused(|m| m.segments[1].len = 4097);
        refused(|m| m.index += 1);
    }

    #[test]
    fn golden() {
        let bytes = encode_manifest(&manifest());
        assert_eq!(&bytes[..4], b"RMQB");
        assert_eq!(&bytes[8..12], [1, 0, 0, 0]);
        assert_eq!(crc32fast::hash(&bytes), GOLDEN, "{:08x}", crc32fast::hash(&bytes));
        assert_eq!(state_name(&manifest().state[0]), "12345678-12-000007.sst");
        assert_eq!(segment_name(&manifest().segments[1]), "00000000000000008192.seg");
    }

    const GOLDEN: u32 = 0x4e22_44d1;
}
