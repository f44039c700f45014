//! A node's memory cgroup, whose limit can be lowered.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
/// Bytes allowed above the unreclaimable memory. Doubled each time the kernel rejects the limit.
const HEADROOM: u64 = 512 << 10;
const ATTEMPTS: u32 = 8;
/// A limit that is never reached, in bytes.
const HUGE_LIMIT: u64 = 1 << 40;
/// Maximum time until a thread whose allocation failed goes to sleep.
const SLEEP_DELAY: Duration = Duration::from_millis(50);

/// The cgroup interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    /// One hierarchy per controller.
    V1,
    /// The unified hierarchy.
    V2,
}

/// The memory cgroup of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Memory {
    group: PathBuf,
    version: Version,
}

/// The hierarchy that has the memory controller.
fn hierarchy() -> Result<(PathBuf, Version)> {
    let groups = Path::new(CGROUP_ROOT);
    if groups.join("memory/memory.limit_in_bytes").exists() {
        return Ok((groups.join("memory"), Version::V1));
    }
    let controllers = fs::read_to_string(groups.join("cgroup.subtree_control")).unwrap_or_default();
    if controllers.split_whitespace().any(|name| name == "memory") {
        return Ok((groups.to_owned(), Version::V2));
    }
    bail!("no memory cgroup controller under {CGROUP_ROOT}")
}

impl Memory {
    /// Creates the cgroup with this name.
    pub fn create(name: &str) -> Result<Self> {
        let (hierarchy, version) = hierarchy()?;
        let group = hierarchy.join(name);
        fs::create_dir(&group).with_context(|| group.display().to_string())?;
        let memory = Self { group, version };
        if version == Version::V1 {
            // Disables the OOM killer: a process at the limit blocks instead.
            memory.write("memory.oom_control", "1")?;
        }
        Ok(memory)
    }

    /// Removes the cgroups whose names start with `prefix`. They must be empty.
    pub fn remove_all(prefix: &str) -> Result<()> {
        let Ok((hierarchy, _)) = hierarchy() else { return Ok(()) };
        for entry in fs::read_dir(&hierarchy).with_context(|| hierarchy.display().to_string())? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(prefix) {
                fs::remove_dir(entry.path()).with_context(|| entry.path().display().to_string())?;
            }
        }
        Ok(())
    }

    /// The command prefix that runs a binary in this cgroup.
    #[must_use]
    pub fn around(&self) -> Vec<String> {
        let join = r#"echo $$ > "$0" && exec "$@""#;
        let members = self.group.join("cgroup.procs").display().to_string();
        ["sh", "-c", join].map(str::to_owned).into_iter().chain([members]).collect()
    }

    /// Lowers the limit to just above the unreclaimable memory. Returns the bytes reclaimed.
    pub fn squeeze(&self) -> Result<u64> {
        let before = self.used()?;
        for attempt in 0..ATTEMPTS {
            let limit = self.unreclaimable()? + (HEADROOM << attempt);
            // The kernel rejects the limit if it cannot write back enough pages at once.
            if self.write(self.limit(), &limit.to_string()).is_ok() {
                return Ok(before.saturating_sub(self.used()?));
            }
        }
        bail!("failed to limit the memory of {}", self.group.display())
    }

    /// Removes the limit.
    ///
    /// Linux wakes blocked threads when a limit rises, but misses a thread whose allocation has
    /// just failed and that is not asleep yet. That thread would sleep until the cgroup frees
    /// memory, so the limit is raised twice.
    #[expect(clippy::disallowed_methods, reason = "a thread going to sleep is not observable")]
    pub fn relieve(&self) -> Result<()> {
        if self.version == Version::V1 {
            self.write(self.limit(), &HUGE_LIMIT.to_string())?;
            sleep(SLEEP_DELAY);
        }
        self.write(self.limit(), if self.version == Version::V1 { "-1" } else { "max" })
    }

    /// The number of times the limit was hit.
    pub fn shortages(&self) -> Result<u64> {
        match self.version {
            Version::V1 => Ok(self.read("memory.failcnt")?.trim().parse()?),
            Version::V2 => Ok(stat_value(&self.read("memory.events")?, "high")),
        }
    }

    fn limit(&self) -> &'static str {
        // `memory.high` throttles, and never invokes the OOM killer.
        if self.version == Version::V1 { "memory.limit_in_bytes" } else { "memory.high" }
    }

    fn used(&self) -> Result<u64> {
        let file = match self.version {
            Version::V1 => "memory.usage_in_bytes",
            Version::V2 => "memory.current",
        };
        Ok(self.read(file)?.trim().parse()?)
    }

    /// Memory in use, excluding the page cache of files.
    fn unreclaimable(&self) -> Result<u64> {
        let stat = self.read("memory.stat")?;
        let files = stat_value(&stat, if self.version == Version::V1 { "cache" } else { "file" });
        Ok(self.used()?.saturating_sub(files.saturating_sub(stat_value(&stat, "shmem"))))
    }

    fn read(&self, file: &str) -> Result<String> {
        let path = self.group.join(file);
        fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    fn write(&self, file: &str, value: &str) -> Result<()> {
        let path = self.group.join(file);
        fs::write(&path, value).with_context(|| path.display().to_string())
    }
}

/// The value of `name` in a file of `name value` lines; 0 if it is missing.
fn stat_value(table: &str, name: &str) -> u64 {
    let mut pairs = table.lines().filter_map(|line| line.split_once(' '));
    pairs
        .find(|(key, _)| *key == name)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake cgroup made of regular files.
    fn group(files: &[(&str, &str)], version: Version) -> (tempfile::TempDir, Memory) {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("a file");
        }
        let group = dir.path().to_owned();
        (dir, Memory { group, version })
    }

    #[test]
    fn v1_limit_excludes_the_page_cache() {
        let (v1, memory) = group(
            &[
                ("memory.usage_in_bytes", "100000000\n"),
                ("memory.stat", "cache 70000000\nrss 30000000\nshmem 10000000\n"),
                ("memory.failcnt", "12\n"),
            ],
            Version::V1,
        );
        memory.squeeze().expect("a writable file");
        let limit = fs::read_to_string(v1.path().join("memory.limit_in_bytes")).expect("a limit");
        assert_eq!(limit, (40_000_000 + HEADROOM).to_string());
        assert_eq!(memory.shortages().expect("a counter"), 12);
        memory.relieve().expect("a writable file");
        let limit = fs::read_to_string(v1.path().join("memory.limit_in_bytes")).expect("a limit");
        assert_eq!(limit, "-1");
    }

    #[test]
    fn v2_limit_excludes_the_page_cache() {
        let (v2, memory) = group(
            &[
                ("memory.current", "100000000\n"),
                ("memory.stat", "anon 30000000\nfile 70000000\nshmem 10000000\n"),
                ("memory.events", "low 0\nhigh 12\nmax 3\n"),
            ],
            Version::V2,
        );
        memory.squeeze().expect("a writable file");
        let limit = fs::read_to_string(v2.path().join("memory.high")).expect("a limit");
        assert_eq!(limit, (40_000_000 + HEADROOM).to_string());
        assert_eq!(memory.shortages().expect("a counter"), 12);
    }
}
