//! A machine's boot id. A broker trusts its unsynced writes while the id is unchanged, so a power
//! failure must change it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

/// Binds the file that is the first argument over what the kernel says, and becomes the program that
/// the others name.
const SHOWN: &str = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;

/// The file that takes the place of the kernel's boot id for one machine.
#[derive(Debug)]
pub struct Boot(PathBuf);

impl Boot {
    /// A machine that was just switched on.
    pub fn new(file: PathBuf) -> Result<Self> {
        let boot = Self(file);
        boot.again()?;
        Ok(boot)
    }

    /// The machine was without power. Seen by programs that are started from now on.
    pub fn again(&self) -> Result<()> {
        let id: u128 = rand::random();
        fs::write(&self.0, format!("{id:032x}\n")).with_context(|| self.0.display().to_string())
    }

    /// What is put before a program to run it on this machine. It sees mounts come and go like
    /// everybody else, provided that they are shared.
    #[must_use]
    pub fn on(&self) -> Vec<String> {
        let file = self.0.display().to_string();
        let apart = ["unshare", "--mount", "--propagation", "slave", "sh", "-c", SHOWN];
        apart.into_iter().map(str::to_owned).chain([file]).collect()
    }
}
