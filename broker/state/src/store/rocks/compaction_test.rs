//! Tests that the store goes on while compactions are held up.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use parking_lot::Condvar;
use rocksdb::compaction_filter::Decision;
use rocksdb::{Cache, ColumnFamilyDescriptor};
use tempfile::TempDir;

use super::options::family_options;
use super::*;

/// Each adds a file. By default, RocksDB delays writes at 20 files, and stops them at 36.
const FLUSHES: u64 = 120;
/// The flushes after which each family has begun a compaction.
const FIRST_FLUSHES: u64 = 8;
/// Twice the files at which RocksDB starts a further compaction thread for the `queue` family.
const FEW_FILES: usize = 32;
/// The bound of every wait. Only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Holds up compactions, as their filter.
#[derive(Default)]
struct Gate {
    /// How many further compactions are held up. Later ones pass.
    places: AtomicUsize,
    held: AtomicUsize,
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn pass(&self) -> Decision {
        let take = |places: usize| places.checked_sub(1);
        if self.places.try_update(Ordering::SeqCst, Ordering::SeqCst, take).is_ok() {
            self.held.fetch_add(1, Ordering::SeqCst);
            self.opened.wait_while(&mut self.is_open.lock(), |is_open| !*is_open);
        }
        Decision::Keep
    }

    fn open(&self) {
        *self.is_open.lock() = true;
        self.opened.notify_all();
    }
}

/// A store with the shipped options, and a gate for the compactions of some families.
struct Fixture {
    kv: Rocks,
    gate: Arc<Gate>,
    dir: TempDir,
}

impl Fixture {
    fn new(gated: &[Family], places: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = RocksConfig::new(dir.path().join("kv"));
        let gate = Arc::new(Gate { places: places.into(), ..Gate::default() });
        let cache = Cache::new_lru_cache(config.cache_bytes);

        let families = Family::ALL.map(|family| {
            let mut options = family_options(family, &config, &cache);
            if gated.contains(&family) {
                let gate = Arc::clone(&gate);
                options.set_compaction_filter("gate", move |_, _: &[u8], _: &[u8]| gate.pass());
            }
            ColumnFamilyDescriptor::new(family.name(), options)
        });
        let db = DB::open_cf_descriptors(&options(config.memtable_bytes), &config.path, families);

        Self { kv: Rocks::new(config, OpenDb(db.unwrap())), gate, dir }
    }

    /// Runs `work`, and fails if it blocks. The gate opens only afterwards.
    fn run(&self, work: impl FnOnce() + Send) {
        thread::scope(|scope| {
            let (running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                work();
                drop(running);
            });

            let waited = ended.recv_timeout(TIMEOUT);
            let files = self.files(Family::Queue);
            self.gate.open();
            let has_ended = waited == Err(mpsc::RecvTimeoutError::Disconnected);
            assert!(has_ended, "the store waits for a compaction, with {files} queue files");
        });
    }

    /// Adds a file to `state` and one to `queue`, as apply does. Each overlaps all earlier ones.
    fn add_files(&self, round: u64) {
        let mut batch = Batch::default();
        for family in [Family::State, Family::Queue] {
            batch.put(family, &round.to_be_bytes(), b"low");
            batch.put(family, &(FLUSHES + round).to_be_bytes(), b"high");
        }
        self.kv.write(&batch).unwrap();

        self.kv.flush(Durable::Soon).unwrap();
        until("the flush completes", || self.kv.with(|open| open.is_flushed()).unwrap());
    }

    /// Adds the first files, and waits until a compaction of them is held up.
    fn hold_up_compaction(&self) {
        (0..FIRST_FLUSHES).for_each(|round| self.add_files(round));
        until("a compaction is held up", || self.gate.held.load(Ordering::SeqCst) > 0);
    }

    fn files(&self, family: Family) -> usize {
        let files = self.kv.with(|open| Ok(open.0.live_files().unwrap())).unwrap();
        files.iter().filter(|file| file.column_family_name == family.name()).count()
    }
}

#[expect(clippy::disallowed_methods, reason = "RocksDB tells nobody about its progress")]
fn until(what: &str, is_met: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_met() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        thread::sleep(Duration::from_millis(1));
    }
}

fn records(kv: &dyn Kv, family: Family) -> u64 {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        Ok(ControlFlow::Continue(()))
    };
    kv.scan(family, &[], &[u8::MAX], &mut visit).unwrap();
    count
}

#[test]
fn writes_flushes_trims_and_checkpoints_go_on_while_no_compaction_completes() {
    let fixture = Fixture::new(&[Family::State, Family::Queue], usize::MAX);
    let kv = &fixture.kv;

    // Only files below the first level are trimmed.
    let mut batch = Batch::default();
    batch.put(Family::Dedupe, &1_u64.to_be_bytes(), b"old");
    kv.write(&batch).unwrap();
    kv.with(|open| {
        open.0.compact_range_cf(open.family(Family::Dedupe), None::<&[u8]>, None::<&[u8]>);
        Ok(())
    })
    .unwrap();

    fixture.run(|| {
        fixture.hold_up_compaction();
        (FIRST_FLUSHES..FLUSHES).for_each(|round| fixture.add_files(round));
        for family in [Family::State, Family::Queue] {
            assert_eq!(fixture.files(family) as u64, FLUSHES, "{family:?} was compacted");
            assert_eq!(records(kv, family), 2 * FLUSHES);
        }
        let delay = |open: &Arc<OpenDb>| {
            Ok(open.0.property_int_value("rocksdb.actual-delayed-write-rate").unwrap())
        };
        assert_eq!(kv.with(delay).unwrap(), Some(0), "writes are delayed");

        kv.trim(Family::Dedupe, &2_u64.to_be_bytes()).unwrap();
        kv.flush(Durable::Now).unwrap();
        assert_eq!(records(kv, Family::Dedupe), 1, "the trim waits for the next flush");
        kv.flush(Durable::Soon).unwrap();
        until("the trim completes", || records(kv, Family::Dedupe) == 0);

        let mut batch = Batch::default();
        batch.put(Family::Queue, &(2 * FLUSHES).to_be_bytes(), b"unflushed");
        kv.write(&batch).unwrap();
        let mut copied = 0;
        kv.checkpoint(&fixture.dir.path().join("copy"), &mut |copy| {
            copied = records(copy, Family::Queue);
            Ok(())
        })
        .unwrap();
        assert_eq!(copied, 2 * FLUSHES + 1);
    });

    until("compactions catch up", || fixture.files(Family::Queue) <= FEW_FILES);
    assert_eq!(records(kv, Family::Queue), 2 * FLUSHES + 1);
}

#[test]
fn newer_files_are_merged_while_one_compaction_is_held_up() {
    for gated in [Family::Queue, Family::State] {
        let fixture = Fixture::new(&[gated], 1);
        fixture.run(|| {
            fixture.hold_up_compaction();
            (FIRST_FLUSHES..FLUSHES).for_each(|round| fixture.add_files(round));

            for family in [Family::State, Family::Queue] {
                until("few files are left", || fixture.files(family) <= FEW_FILES);
                assert_eq!(records(&fixture.kv, family), 2 * FLUSHES);
            }
        });
    }
}
