//! Separate file systems for parts of a node's directory. They need root.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file system in memory; unmounted when dropped.
#[derive(Debug)]
pub struct Mount(tempfile::TempDir);

impl Mount {
    /// # Panics
    /// When it cannot be mounted; see [`may_mount`].
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        let point = tempfile::tempdir().expect("a mount point");
        run(&["mount", "-t", "tmpfs", "-o", &format!("size={bytes}"), "none"], point.path());
        Self(point)
    }

    /// A read-only bind mount of a directory.
    ///
    /// # Panics
    /// When there is no such directory.
    #[must_use]
    pub fn read_only(directory: &Path) -> Self {
        let mount = Self(tempfile::tempdir().expect("a mount point"));
        let directory = directory.to_str().expect("a path that is text");
        run(&["mount", "--bind", directory], mount.path());
        run(&["mount", "-o", "remount,bind,ro"], mount.path());
        mount
    }

    /// Moves an existing, unused directory with its contents onto a new file system.
    ///
    /// # Panics
    /// When there is no such directory, or not enough space.
    #[must_use]
    pub fn instead_of(directory: &Path, bytes: u64) -> Self {
        let aside = directory.with_extension("aside");
        std::fs::rename(directory, &aside).expect("the directory moves");
        let mount = Self::new(bytes);
        run(&["cp", "-a", &format!("{}/.", aside.display())], mount.0.path());
        std::fs::remove_dir_all(&aside).expect("the copied directory can be removed");
        mount.serve(directory);
        mount
    }

    /// Links the file system at this path.
    ///
    /// # Panics
    /// When the path exists.
    pub fn serve(&self, at: &Path) {
        std::fs::create_dir_all(at.parent().expect("a parent")).expect("a data directory");
        symlink(self.0.path(), at).expect("a link");
    }

    /// The mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Takes all remaining space with a filler file.
    ///
    /// # Panics
    /// On any error other than a full file system.
    pub fn fill(&self) {
        const PIECE: usize = 1 << 20;
        let mut filler = File::create(self.filler()).expect("a file");
        let mut piece = PIECE;
        while piece > 0 {
            match filler.write_all(&vec![1; piece]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => piece /= 2,
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Frees the space that [`Mount::fill`] took.
    ///
    /// # Panics
    /// When it was not filled.
    pub fn empty(&self) {
        std::fs::remove_file(self.filler()).expect("it was filled");
    }

    fn filler(&self) -> PathBuf {
        self.0.path().join("filler")
    }

    /// # Panics
    /// When it holds more than that.
    pub fn resize(&self, bytes: u64) {
        run(&["mount", "-o", &format!("remount,size={bytes}")], self.0.path());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Lazily: a node that a failed test left may still hold it.
        run(&["umount", "-l"], self.0.path());
    }
}

fn run(command: &[&str], directory: &Path) {
    let status = Command::new(command[0]).args(&command[1..]).arg(directory).status();
    assert!(status.is_ok_and(|status| status.success()), "{command:?} {}", directory.display());
}

/// Whether this user may mount. Prints a note if not.
#[must_use]
pub fn may_mount() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        eprintln!("not root: cannot give a node a file system of its own");
    }
    root
}
