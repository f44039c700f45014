//! The FUSE server: handles the kernel's requests with a [`Volume`].
//!
//! The page cache is write-through and matches the backing files, so memory maps see writes. The
//! kernel handles locks and permission checks. Files are addressed by inode number and need no
//! open. Timestamps are those of the backing files. Symbolic links, devices and extended attributes
//! are not supported.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, Generation, INodeNo, LockOwner, OpenFlags,
    Owner, RenameFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen,
    ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{FallocateFlags, Mode};

use super::volume::Volume;

/// All changes go through this server, so the kernel's caches never expire.
const FOREVER: Duration = Duration::from_secs(1 << 30);

/// The FUSE file system.
#[derive(Debug, Clone)]
pub(super) struct Server(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// `None` after a power failure.
    volume: Option<Volume>,
    /// The blocked syncs, after [`Server::hang_syncs`].
    hanging: Option<Vec<ReplyEmpty>>,
}

impl Server {
    pub(super) fn new(volume: Volume) -> Self {
        Self(Arc::new(Mutex::new(State { volume: Some(volume), hanging: None })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Blocks all further syncs.
    pub(super) fn hang_syncs(&self) {
        self.state().hanging.get_or_insert_default();
    }

    /// Fails all further requests. Returns the number of sectors and directory entries lost.
    pub(super) fn cut_power(&self, seed: u64) -> io::Result<u64> {
        let (volume, hanging) = {
            let mut state = self.state();
            (state.volume.take(), state.hanging.take())
        };
        hanging.into_iter().flatten().for_each(|sync| sync.error(Errno::EIO));
        volume.map_or(Ok(0), |volume| volume.lose(seed))
    }

    fn with<T>(&self, work: impl FnOnce(&mut Volume) -> io::Result<T>) -> Result<T, Errno> {
        let mut state = self.state();
        let volume = state.volume.as_mut().ok_or(Errno::EIO)?;
        Ok(work(volume)?)
    }

    fn sync(&self, number: INodeNo, reply: ReplyEmpty) {
        if let Some(hanging) = &mut self.state().hanging {
            return hanging.push(reply);
        }
        reply_empty(self.with(|volume| volume.sync(number.0)), reply);
    }
}

fn permissions(mode: fuser::Mode) -> Mode {
    Mode::from_raw_mode(mode.bits().into())
}

fn reply_empty(result: Result<(), Errno>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

fn reply_entry(found: Result<Metadata, Errno>, reply: ReplyEntry) {
    match found.and_then(|found| Ok(FileAttr::try_from(&found)?)) {
        Ok(found) => reply.entry(&FOREVER, &found, Generation(0)),
        Err(error) => reply.error(error),
    }
}

fn reply_attributes(found: Result<Metadata, Errno>, reply: ReplyAttr) {
    match found.and_then(|found| Ok(FileAttr::try_from(&found)?)) {
        Ok(found) => reply.attr(&FOREVER, &found),
        Err(error) => reply.error(error),
    }
}

impl Filesystem for Server {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        reply_entry(self.with(|volume| volume.lookup(parent.0, name)), reply);
    }

    fn forget(&self, _: &Request, file: INodeNo, lookups: u64) {
        if let Some(volume) = &mut self.state().volume {
            volume.forget(file.0, lookups);
        }
    }

    fn getattr(&self, _: &Request, file: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply_attributes(self.with(|volume| volume.metadata(file.0)), reply);
    }

    fn setattr(
        &self,
        _: &Request,
        file: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let set = self.with(|volume| {
            if let Some(size) = changes.size {
                volume.resize(file.0, size)?;
            }
            if let Some(mode) = changes.mode {
                volume.set_mode(file.0, permissions(mode))?;
            }
            volume.metadata(file.0)
        });
        reply_attributes(set, reply);
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: fuser::Mode,
        _: fuser::Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        if kind != FileType::RegularFile {
            return reply.error(Errno::EPERM);
        }
        let mode = permissions(mode);
        reply_entry(self.with(|volume| volume.create(parent.0, name, mode)), reply);
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: fuser::Mode,
        _: fuser::Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let mode = permissions(mode);
        reply_entry(self.with(|volume| volume.make_directory(parent.0, name, mode)), reply);
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        reply_empty(self.with(|volume| volume.remove(parent.0, name)), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        reply_empty(self.with(|volume| volume.remove(parent.0, name)), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        let from = (parent.0, name);
        let to = (new_parent.0, new_name);
        reply_empty(self.with(|volume| volume.rename(from, to)), reply);
    }

    fn link(&self, _: &Request, file: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        reply_entry(self.with(|volume| volume.link(file.0, parent.0, name)), reply);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        // The kernel treats `ENOSYS` as success, and sends no more opens.
        reply.error(Errno::ENOSYS);
    }

    fn read(
        &self,
        _: &Request,
        file: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut bytes = vec![0; size as usize];
        match self.with(|volume| volume.read(file.0, offset, &mut bytes)) {
            Ok(read) => reply.data(&bytes[..read]),
            Err(error) => reply.error(error),
        }
    }

    fn write(
        &self,
        _: &Request,
        file: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.with(|volume| volume.write(file.0, offset, data)) {
            Ok(written) => reply.written(u32::try_from(written).expect("a bounded write")),
            Err(error) => reply.error(error),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        file: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: fuser::FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let flags = FallocateFlags::from_bits_retain(mode.bits().cast_unsigned());
        reply_empty(self.with(|volume| volume.allocate(file.0, flags, offset, length)), reply);
    }

    fn fsync(&self, _: &Request, file: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(file, reply);
    }

    fn fsyncdir(&self, _: &Request, file: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(file, reply);
    }

    fn readdir(
        &self,
        _: &Request,
        directory: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let listed = self.with(|volume| {
            for found in volume.list(directory.0, offset)? {
                let found = found?;
                let kind = match found.file_type() {
                    rustix::fs::FileType::Directory => FileType::Directory,
                    _ => FileType::RegularFile,
                };
                let name = OsStr::from_bytes(found.file_name().to_bytes());
                let next = found.offset().cast_unsigned();
                if reply.add(INodeNo(found.ino()), next, kind, name) {
                    break;
                }
            }
            Ok(())
        });
        match listed {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error),
        }
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match self.with(|volume| volume.statvfs()) {
            Ok(stats) => {
                let clamp = |n: u64| u32::try_from(n).unwrap_or(u32::MAX);
                let size = clamp(stats.f_bsize);
                let name = clamp(stats.f_namemax);
                let fragment = clamp(stats.f_frsize);
                let files = stats.f_files;
                let unused = stats.f_ffree;
                let blocks = stats.f_blocks;
                let free = stats.f_bfree;
                let available = stats.f_bavail;
                reply.statfs(blocks, free, available, files, unused, size, name, fragment);
            }
            Err(error) => reply.error(error),
        }
    }
}
