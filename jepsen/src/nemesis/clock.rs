//! Wall clocks that jump and drift, by libfaketime; monotonic clocks are left alone.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Class, Effect, Step, Tools};

/// Where Debian and Ubuntu have the library.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/faketime/libfaketime.so.1",
];
/// What all of them have in their names.
const NAME: &str = "libfaketime";
/// Where shared memory has names, and those that the library gives.
const SHARED: &str = "/dev/shm";
const LEFT: [&str; 2] = ["faketime_shm_", "sem.faketime_sem_"];
/// The largest jump, in ms: 2 to this power.
const LARGEST: u32 = 18;
/// Leaps, in days: all beyond the default retention time.
const LEAPS: [u64; 4] = [4, 30, 365, 3650];
/// A corrected clock counts as wrong until its node has reported it to its peers.
pub(super) const REPORT_DELAY: Duration = Duration::from_millis(1_200);
/// How much too fast a clock may run, in percent.
const DRIFT: std::ops::Range<u64> = 2..40;

/// The library, where it is there.
#[must_use]
pub fn library() -> Option<PathBuf> {
    LIBRARIES.iter().map(PathBuf::from).find(|path| path.exists())
}

/// Removes what the library shares between processes, which it leaves behind when they are killed.
/// Who uses it has it open.
pub fn tidy() -> Result<()> {
    let Ok(entries) = fs::read_dir(SHARED) else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        if LEFT.iter().any(|name| entry.file_name().to_string_lossy().starts_with(name)) {
            match fs::remove_file(entry.path()) {
                // Another run is as tidy.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                done => done.with_context(|| entry.path().display().to_string())?,
            }
        }
    }
    Ok(())
}

/// One file per node, which the library reads the clock's error from.
#[derive(Debug)]
pub struct ClockFiles {
    files: Vec<PathBuf>,
    /// How often a process that asks the library for the time was given another one.
    seen: AtomicU64,
    /// Whose clock is wrong, and whose process was not seen to know: it may just have been started.
    unseen: Mutex<BTreeSet<usize>>,
}

impl ClockFiles {
    /// Clocks that are right.
    pub fn create(directory: &Path, nodes: u8) -> Result<Self> {
        let files = (1..=nodes).map(|id| directory.join(format!("clock-{id}"))).collect();
        let all = Self { files, seen: AtomicU64::new(0), unseen: Mutex::default() };
        (0..usize::from(nodes)).try_for_each(|place| all.set(place, "+0"))?;
        Ok(all)
    }

    /// What has to be put before the program of each node.
    pub fn environment(&self) -> Result<Vec<Vec<String>>> {
        let library = library().context("libfaketime (package faketime)")?;
        let environment = self.files.iter().map(|file| {
            let variables = [
                format!("LD_PRELOAD={}", library.display()),
                format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
                "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
                "FAKETIME_NO_CACHE=1".into(),
            ];
            ["env".to_owned()].into_iter().chain(variables).collect()
        });
        Ok(environment.collect())
    }

    /// How many clocks of running processes were moved.
    #[must_use]
    pub fn seen(&self) -> u64 {
        self.seen.load(Ordering::Relaxed)
    }

    /// Counts the nodes that the library is in: a loader that does not find it goes on without. Clocks
    /// of these go wrong.
    fn begin(&self, tools: &Tools, places: &BTreeSet<usize>) {
        self.unseen.lock().expect("no holder panics").extend(places);
        self.count(tools, places);
    }

    /// Counts those that were not counted at the beginning.
    fn count(&self, tools: &Tools, places: &BTreeSet<usize>) {
        let has_it = |place: usize| {
            let maps = tools.cluster.nodes[place].pid().map(|pid| format!("/proc/{pid}/maps"));
            maps.and_then(|maps| fs::read_to_string(maps).ok()).is_some_and(|m| m.contains(NAME))
        };
        let mut unseen = self.unseen.lock().expect("no holder panics");
        for place in places {
            if unseen.contains(place) && has_it(*place) {
                unseen.remove(place);
                self.seen.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// A reader sees the old error or the new one, nothing between.
    fn set(&self, place: usize, error: &str) -> Result<()> {
        let (file, next) = (&self.files[place], self.files[place].with_extension("next"));
        // The library keeps to a speed until it is told another one.
        let speed = if error.contains('x') { "" } else { " x1" };
        fs::write(&next, format!("{error}{speed}\n"))?;
        fs::rename(&next, file).with_context(|| file.display().to_string())
    }
}

/// Moves the clocks. Drift and strobe go on for the fault's own time, a jump stays until it is
/// healed.
pub(super) async fn disturb(
    tools: &Arc<Tools>,
    step: &Step,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<Effect> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    let lasts = Duration::from_millis(step.lasts_ms);
    let by = 1 << random.random_range(4..=LARGEST);
    files.begin(tools, places);
    let skew_ms = match step.class {
        Class::ClockBump => {
            let sign = if random.random_bool(0.5) { '+' } else { '-' };
            for place in places {
                files.set(*place, &seconds(sign, by))?;
            }
            by
        }
        Class::ClockLeap => {
            let by = LEAPS[random.random_range(0..LEAPS.len())] * 24 * 3_600_000;
            let set =
                |sign| places.iter().try_for_each(|place| files.set(*place, &seconds(sign, by)));
            let signs = if random.random_bool(0.5) { ['+', '-'] } else { ['-', '+'] };
            set(signs[0])?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            set(signs[1])?;
            // A minority's clock must have no effect, so the checkers grant no slack.
            0
        }
        Class::ClockStrobe => {
            let since = Instant::now();
            let (by, mut away) = (by.min(5_000), false);
            while since.elapsed() < lasts {
                away = !away;
                for place in places {
                    files.set(*place, &seconds('+', if away { by } else { 0 }))?;
                }
                tokio::time::sleep(Duration::from_millis(random.random_range(2..200))).await;
            }
            by
        }
        _ => {
            let percent = random.random_range(DRIFT);
            let mut longest = Duration::ZERO;
            for place in places {
                files.set(*place, &format!("+0 x1.{percent:02}"))?;
                longest = longest.max(tools.cluster.nodes[*place].age());
            }
            // The library counts from the start of the process, and so begins with a jump.
            (step.lasts_ms + u64::try_from(longest.as_millis())?) * percent / 100
        }
    };
    Ok(Effect { skew_ms: Some(skew_ms), ..Effect::default() })
}

fn seconds(sign: char, ms: u64) -> String {
    format!("{sign}{}.{:03}", ms / 1000, ms % 1000)
}

/// Puts one clock so far ahead.
pub(super) fn set_ahead(tools: &Tools, place: usize, by: Duration) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    files.set(place, &seconds('+', u64::try_from(by.as_millis())?))
}

pub(super) fn set_right(tools: &Tools, places: &BTreeSet<usize>) -> Result<()> {
    let files = tools.clocks.as_ref().context("this run cannot move clocks")?;
    files.count(tools, places);
    places.iter().try_for_each(|place| files.set(*place, "+0"))
}
