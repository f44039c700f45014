//! A file with a bad sector, served by FUSE.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::time::Duration;

use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, Filesystem, Generation, INodeNo,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEntry, Request, Session,
};

struct BadSector {
    directory: FileAttr,
    file: FileAttr,
    bytes: Vec<u8>,
    bad_offset: usize,
}

/// Replaces `path` with a link to a copy under `mount_point` that gives EIO at `bad_offset`.
pub(super) fn replace(path: &Path, bad_offset: usize, mount_point: &Path) -> BackgroundSession {
    fs::create_dir(mount_point).expect("a mount point");
    let attributes = |path, inode| {
        let found = FileAttr::try_from(&fs::metadata(path).expect("metadata")).expect("attributes");
        FileAttr { ino: INodeNo(inode), ..found }
    };
    let bytes = fs::read(path).expect("read");
    let files = BadSector {
        directory: attributes(mount_point, 1),
        file: attributes(path, 2),
        bytes,
        bad_offset,
    };
    fs::remove_file(path).expect("remove");
    std::os::unix::fs::symlink(mount_point.join("file"), path).expect("link");
    Session::new(files, mount_point, &Config::default()).expect("mount").spawn().expect("serve")
}

impl Filesystem for BadSector {
    fn lookup(&self, _: &Request, _: INodeNo, _: &OsStr, reply: ReplyEntry) {
        reply.entry(&Duration::ZERO, &self.file, Generation(0));
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(
            &Duration::ZERO,
            if inode == self.file.ino { &self.file } else { &self.directory },
        );
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let from = usize::try_from(offset).expect("a small file");
        let range = from..self.bytes.len().min(from + size as usize);
        if range.contains(&self.bad_offset) {
            reply.error(Errno::EIO);
        } else {
            reply.data(&self.bytes[range]);
        }
    }
}
