//! A node's memory cgroup, whose limit can be lowered.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// Where the system has control groups.
const GROUPS: &str = "/sys/fs/cgroup";
/// What a node is left beside what it cannot give back, in bytes; twice as much each time that the
/// system refuses.
const ROOM: u64 = 512 << 10;
const ATTEMPTS: u32 = 8;
/// Room that nobody needs, in bytes.
const PLENTY: u64 = 1 << 40;
/// A thread that was refused memory sleeps after this time at the latest.
const ASLEEP: Duration = Duration::from_millis(50);

/// The two ways in which the system says the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// One tree per resource.
    Old,
    /// One tree for all.
    Unified,
}

/// A group with one node in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Memory {
    group: PathBuf,
    form: Form,
}

/// The tree with the memory of groups.
fn tree() -> Result<(PathBuf, Form)> {
    let groups = Path::new(GROUPS);
    if groups.join("memory/memory.limit_in_bytes").exists() {
        return Ok((groups.join("memory"), Form::Old));
    }
    let given = fs::read_to_string(groups.join("cgroup.subtree_control")).unwrap_or_default();
    if given.split_whitespace().any(|what| what == "memory") {
        return Ok((groups.to_owned(), Form::Unified));
    }
    bail!("there are no control groups for memory below {GROUPS}")
}

impl Memory {
    /// Makes the group of this name.
    pub fn create(name: &str) -> Result<Self> {
        let (tree, form) = tree()?;
        let group = tree.join(name);
        fs::create_dir(&group).with_context(|| group.display().to_string())?;
        let memory = Self { group, form };
        if form == Form::Old {
            // Who needs more than there is waits, and is not killed for it.
            memory.write("memory.oom_control", "1")?;
        }
        Ok(memory)
    }

    /// Removes the groups whose names begin like this. Nobody may be in them any more.
    pub fn remove_all(prefix: &str) -> Result<()> {
        let Ok((tree, _)) = tree() else { return Ok(()) };
        for entry in fs::read_dir(&tree).with_context(|| tree.display().to_string())? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(prefix) {
                fs::remove_dir(entry.path()).with_context(|| entry.path().display().to_string())?;
            }
        }
        Ok(())
    }

    /// What has to be put before a program and its arguments to have it in the group.
    #[must_use]
    pub fn around(&self) -> Vec<String> {
        let join = r#"echo $$ > "$0" && exec "$@""#;
        let members = self.group.join("cgroup.procs").display().to_string();
        ["sh", "-c", join].map(str::to_owned).into_iter().chain([members]).collect()
    }

    /// Leaves the group hardly more than it cannot give back; returns what it had to give back.
    pub fn squeeze(&self) -> Result<u64> {
        let before = self.used()?;
        for attempt in 0..ATTEMPTS {
            let limit = self.fixed()? + (ROOM << attempt);
            // What is in use and cannot be written back at once is a reason to refuse.
            if self.write(self.limit(), &limit.to_string()).is_ok() {
                return Ok(before.saturating_sub(self.used()?));
            }
        }
        bail!("the memory of {} cannot be limited", self.group.display())
    }

    /// It may have as much as it likes again.
    ///
    /// Linux wakes who waits for memory when a limit rises, but not a thread that is refused at that
    /// moment and goes to sleep after it: that one would sleep until the group frees something. It
    /// takes a second rise to wake it.
    #[expect(clippy::disallowed_methods, reason = "nothing tells that a thread fell asleep")]
    pub fn relieve(&self) -> Result<()> {
        if self.form == Form::Old {
            self.write(self.limit(), &PLENTY.to_string())?;
            sleep(ASLEEP);
        }
        self.write(self.limit(), if self.form == Form::Old { "-1" } else { "max" })
    }

    /// How often it wanted more than there was.
    pub fn shortages(&self) -> Result<u64> {
        match self.form {
            Form::Old => Ok(self.read("memory.failcnt")?.trim().parse()?),
            Form::Unified => Ok(figure(&self.read("memory.events")?, "high")),
        }
    }

    fn limit(&self) -> &'static str {
        // The newer form slows down who is above it, and kills nobody.
        if self.form == Form::Old { "memory.limit_in_bytes" } else { "memory.high" }
    }

    fn used(&self) -> Result<u64> {
        let file = match self.form {
            Form::Old => "memory.usage_in_bytes",
            Form::Unified => "memory.current",
        };
        Ok(self.read(file)?.trim().parse()?)
    }

    /// What it uses and the system has no other place for: everything but copies of files.
    fn fixed(&self) -> Result<u64> {
        let stat = self.read("memory.stat")?;
        let files = figure(&stat, if self.form == Form::Old { "cache" } else { "file" });
        Ok(self.used()?.saturating_sub(files.saturating_sub(figure(&stat, "shmem"))))
    }

    fn read(&self, file: &str) -> Result<String> {
        let path = self.group.join(file);
        fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    fn write(&self, file: &str, what: &str) -> Result<()> {
        let path = self.group.join(file);
        fs::write(&path, what).with_context(|| path.display().to_string())
    }
}

/// The figure behind a name, each pair on a line of its own; 0 without one.
fn figure(table: &str, name: &str) -> u64 {
    let mut pairs = table.lines().filter_map(|line| line.split_once(' '));
    pairs
        .find(|(of, _)| *of == name)
        .and_then(|(_, figure)| figure.trim().parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group as the system would show it, in files that keep what is written.
    fn group(files: &[(&str, &str)], form: Form) -> (tempfile::TempDir, Memory) {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("a file");
        }
        let group = dir.path().to_owned();
        (dir, Memory { group, form })
    }

    #[test]
    fn copies_of_files_are_what_can_be_given_back() {
        let (old, memory) = group(
            &[
                ("memory.usage_in_bytes", "100000000\n"),
                ("memory.stat", "cache 70000000\nrss 30000000\nshmem 10000000\n"),
                ("memory.failcnt", "12\n"),
            ],
            Form::Old,
        );
        memory.squeeze().expect("it is written");
        let limit = fs::read_to_string(old.path().join("memory.limit_in_bytes")).expect("a limit");
        assert_eq!(limit, (40_000_000 + ROOM).to_string());
        assert_eq!(memory.shortages().expect("a figure"), 12);
        memory.relieve().expect("it is written");
        let limit = fs::read_to_string(old.path().join("memory.limit_in_bytes")).expect("a limit");
        assert_eq!(limit, "-1");
    }

    #[test]
    fn both_forms_say_the_same() {
        let (new, memory) = group(
            &[
                ("memory.current", "100000000\n"),
                ("memory.stat", "anon 30000000\nfile 70000000\nshmem 10000000\n"),
                ("memory.events", "low 0\nhigh 12\nmax 3\n"),
            ],
            Form::Unified,
        );
        memory.squeeze().expect("it is written");
        let limit = fs::read_to_string(new.path().join("memory.high")).expect("a limit");
        assert_eq!(limit, (40_000_000 + ROOM).to_string());
        assert_eq!(memory.shortages().expect("a figure"), 12);
    }
}
