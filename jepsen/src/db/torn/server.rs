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
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, FileType, Filesystem, Generation, INodeNo,
    LockOwner, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow, WriteFlags,
};
use rustix::fs::{FallocateFlags, Mode};

use super::volume::Volume;

/// Nobody else changes the files, so the kernel may believe what it knows.
const FOREVER: Duration = Duration::from_secs(1 << 30);

/// A file system until its power fails.
#[derive(Debug, Clone)]
pub(super) struct Server(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// None without power.
    volume: Option<Volume>,
    /// Syncs that never end, once the power is about to fail.
    hanging: Option<Vec<ReplyEmpty>>,
}

impl Server {
    pub(super) fn new(volume: Volume) -> Self {
        Self(Arc::new(Mutex::new(State { volume: Some(volume), hanging: None })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder panics")
    }

    /// From now on no sync ends.
    pub(super) fn hang_syncs(&self) {
        self.state().hanging.get_or_insert_default();
    }

    /// The power fails: from now on everything does. Returns how many sectors and names are lost.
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
        done(self.with(|volume| volume.sync(number.0)), reply);
    }
}

fn done(done: Result<(), Errno>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

fn entry(found: Result<Metadata, Errno>, reply: ReplyEntry) {
    match found.and_then(|found| Ok(FileAttr::try_from(&found)?)) {
        Ok(found) => reply.entry(&FOREVER, &found, Generation(0)),
        Err(error) => reply.error(error),
    }
}

fn attributes(found: Result<Metadata, Errno>, reply: ReplyAttr) {
    match found.and_then(|found| Ok(FileAttr::try_from(&found)?)) {
        Ok(found) => reply.attr(&FOREVER, &found),
        Err(error) => reply.error(error),
    }
}

impl Filesystem for Server {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(self.with(|volume| volume.lookup(parent.0, name)), reply);
    }

    fn forget(&self, _: &Request, file: INodeNo, told: u64) {
        if let Some(volume) = &mut self.state().volume {
            volume.forget(file.0, told);
        }
    }

    fn getattr(&self, _: &Request, file: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        attributes(self.with(|volume| volume.metadata(file.0)), reply);
    }

    fn setattr(
        &self,
        _: &Request,
        file: INodeNo,
        mode: Option<u32>,
        _: Option<u32>,
        _: Option<u32>,
        size: Option<u64>,
        _: Option<TimeOrNow>,
        _: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let set = self.with(|volume| {
            if let Some(size) = size {
                volume.resize(file.0, size)?;
            }
            if let Some(mode) = mode {
                volume.permit(file.0, Mode::from_raw_mode(mode))?;
            }
            volume.metadata(file.0)
        });
        attributes(set, reply);
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        _: Owner,
        reply: ReplyEntry,
    ) {
        if rustix::fs::FileType::from_raw_mode(mode) != rustix::fs::FileType::RegularFile {
            return reply.error(Errno::EPERM);
        }
        let mode = Mode::from_raw_mode(mode);
        entry(self.with(|volume| volume.create(parent.0, name, mode)), reply);
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: Owner,
        reply: ReplyEntry,
    ) {
        let mode = Mode::from_raw_mode(mode);
        entry(self.with(|volume| volume.make_directory(parent.0, name, mode)), reply);
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(self.with(|volume| volume.remove(parent.0, name)), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(self.with(|volume| volume.remove(parent.0, name)), reply);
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
        let (from, to) = ((parent.0, name), (new_parent.0, new_name));
        done(self.with(|volume| volume.rename(from, to)), reply);
    }

    fn link(&self, _: &Request, file: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(self.with(|volume| volume.link(file.0, parent.0, name)), reply);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        // The kernel takes that for a yes, and asks no more.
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
            Ok(written) => reply.written(u32::try_from(written).expect("no more than was asked")),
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
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let flags = FallocateFlags::from_bits_retain(mode.cast_unsigned());
        done(self.with(|volume| volume.allocate(file.0, flags, offset, length)), reply);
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
        match self.with(|volume| volume.room()) {
            Ok(room) => {
                let small = |n: u64| u32::try_from(n).unwrap_or(u32::MAX);
                let (size, name, piece) =
                    (small(room.f_bsize), small(room.f_namemax), small(room.f_frsize));
                let (files, unused) = (room.f_files, room.f_ffree);
                let (blocks, free, left) = (room.f_blocks, room.f_bfree, room.f_bavail);
                reply.statfs(blocks, free, left, files, unused, size, name, piece);
            }
            Err(error) => reply.error(error),
        }
    }
}
