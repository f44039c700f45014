//! A machine's boot id. A broker trusts its unsynced writes while the id is unchanged, so a power
//! failure must change it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

/// Bind-mounts the first argument over the kernel's boot id, and executes the other arguments.
const BIND_AND_EXEC: &str = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;

/// The file that replaces the kernel's boot id for one machine.
#[derive(Debug)]
pub struct Boot(PathBuf);

impl Boot {
    /// Creates the file with a random id.
    pub fn new(file: PathBuf) -> Result<Self> {
        let boot = Self(file);
        boot.again()?;
        Ok(boot)
    }

    /// Draws a new id, as after a reboot. Processes started from now on see it.
    pub fn again(&self) -> Result<()> {
        let id: u128 = rand::random();
        fs::write(&self.0, format!("{id:032x}\n")).with_context(|| self.0.display().to_string())
    }

    /// The command prefix that runs a binary with this boot id. Later changes to shared mounts
    /// still propagate to it.
    #[must_use]
    pub fn on(&self) -> Vec<String> {
        let file = self.0.display().to_string();
        let unshare = ["unshare", "--mount", "--propagation", "slave", "sh", "-c", BIND_AND_EXEC];
        unshare.into_iter().map(str::to_owned).chain([file]).collect()
    }
}
