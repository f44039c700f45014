//! Tests of the store on a real directory.

use std::ops::ControlFlow;

use super::*;

fn put(kv: &Rocks, family: Family, key: u64, value: &[u8]) {
    let mut batch = Batch::default();
    batch.put(family, &key.to_be_bytes(), value);
    kv.write(&batch).unwrap();
}

fn keys(kv: &Rocks, family: Family) -> Vec<u64> {
    let mut keys = vec![];
    kv.scan(family, &[], &[0xff; 9], &mut |key, _| {
        keys.push(u64::from_be_bytes(key.try_into().unwrap()));
        Ok(ControlFlow::Continue(()))
    })
    .unwrap();
    keys
}

#[test]
fn what_was_written_is_there_after_a_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let config = RocksConfig::new(dir.path().join("kv"));
    let kv = Rocks::open(&config).unwrap();
    put(&kv, Family::State, 1, b"one");
    put(&kv, Family::Queue, 2, b"two");
    kv.flush(Durable::Now).unwrap();
    drop(kv);

    let kv = Rocks::open(&config).unwrap();
    assert_eq!(kv.get(Family::State, &1_u64.to_be_bytes()).unwrap().unwrap(), b"one");
    assert_eq!(keys(&kv, Family::Queue), [2]);
    assert_eq!(kv.get(Family::State, &2_u64.to_be_bytes()).unwrap(), None);
}

#[test]
fn a_store_whose_list_of_files_is_damaged_opens_or_says_so_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let good = dir.path().join("good");
    let kv = Rocks::open(&RocksConfig::new(&good)).unwrap();
    for key in 0..3 {
        Family::ALL.into_iter().for_each(|family| put(&kv, family, key, b"value"));
        kv.flush(Durable::Now).unwrap();
    }
    drop(kv);
    let list = std::fs::read_to_string(good.join("CURRENT")).unwrap();
    let len = std::fs::metadata(good.join(list.trim())).unwrap().len();
    let mut corrupted = 0;
    for at in 0..usize::try_from(len).unwrap() {
        let bad = dir.path().join(format!("bad-{at}"));
        std::fs::create_dir(&bad).unwrap();
        for file in std::fs::read_dir(&good).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), bad.join(file.file_name())).unwrap();
        }
        let mut bytes = std::fs::read(bad.join(list.trim())).unwrap();
        // In a record type, this bit makes RocksDB loop forever.
        bytes[at] ^= 4;
        std::fs::write(bad.join(list.trim()), bytes).unwrap();
        let (sender, opened) = std::sync::mpsc::channel();
        let config = RocksConfig::new(&bad);
        std::thread::spawn(move || sender.send(Rocks::open(&config).map(drop)));
        let opened = opened.recv_timeout(Duration::from_secs(10));
        // A corrupt length can look like the end of the manifest, which yields an older state.
        if let Err(error) = opened.expect("it opens or it does not") {
            assert!(error.is_corruption(), "byte {at} of {len}: {error}");
            corrupted += 1;
        }
        std::fs::remove_dir_all(bad).unwrap();
    }
    assert!(len * 9 / 10 < corrupted, "{corrupted} of {len}");
}

#[test]
fn a_scan_has_both_ends_and_can_stop() {
    let dir = tempfile::tempdir().unwrap();
    let kv = Rocks::open(&RocksConfig::new(dir.path())).unwrap();
    (0..10).for_each(|key| put(&kv, Family::Keys, key, b""));
    let mut seen = vec![];
    kv.scan(Family::Keys, &3_u64.to_be_bytes(), &8_u64.to_be_bytes(), &mut |key, _| {
        seen.push(key[7]);
        Ok(if key[7] == 6 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
    .unwrap();
    assert_eq!(seen, [3, 4, 5, 6]);
}

#[test]
fn a_range_goes_with_its_batch_and_what_comes_after_it_stays() {
    let dir = tempfile::tempdir().unwrap();
    let kv = Rocks::open(&RocksConfig::new(dir.path())).unwrap();
    (0..10).for_each(|key| put(&kv, Family::Queue, key, b""));
    let mut batch = Batch::default();
    batch.delete_range(Family::Queue, &3_u64.to_be_bytes(), &8_u64.to_be_bytes());
    batch.put(Family::Queue, &5_u64.to_be_bytes(), b"new");
    kv.write(&batch).unwrap();
    assert_eq!(keys(&kv, Family::Queue), [0, 1, 2, 5, 8, 9]);
}

#[test]
fn a_trim_waits_for_the_flush_that_covers_it() {
    let dir = tempfile::tempdir().unwrap();
    let kv = Rocks::open(&RocksConfig::new(dir.path())).unwrap();
    put(&kv, Family::Dedupe, 1, b"old");
    kv.flush(Durable::Now).unwrap();
    // Only files below the first level are removed.
    kv.with(|open| {
        let family = open.family(Family::Dedupe);
        open.0.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        Ok(())
    })
    .unwrap();
    put(&kv, Family::Dedupe, 2, b"new");

    kv.trim(Family::Dedupe, &2_u64.to_be_bytes()).unwrap();
    kv.flush(Durable::Now).unwrap();
    assert_eq!(keys(&kv, Family::Dedupe), [1, 2]);
    kv.flush(Durable::Now).unwrap();
    assert_eq!(keys(&kv, Family::Dedupe), [2]);
}

#[test]
fn a_trim_keeps_the_file_that_ends_with_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let kv = Rocks::open(&RocksConfig::new(dir.path())).unwrap();
    put(&kv, Family::Dedupe, 256, b"needed");
    kv.with(|open| {
        open.0.compact_range_cf(open.family(Family::Dedupe), None::<&[u8]>, None::<&[u8]>);
        Ok(())
    })
    .unwrap();
    for (below, left) in [(256_u64, &[256][..]), (257, &[])] {
        kv.trim(Family::Dedupe, &below.to_be_bytes()).unwrap();
        (0..2).for_each(|_| kv.flush(Durable::Now).unwrap());
        assert_eq!(keys(&kv, Family::Dedupe), left);
    }
}

#[test]
fn a_copy_holds_what_was_written_before_and_can_take_the_stores_place() {
    let dir = tempfile::tempdir().unwrap();
    let kv = Rocks::open(&RocksConfig::new(dir.path().join("kv"))).unwrap();
    put(&kv, Family::State, 1, b"one");
    put(&kv, Family::Queue, 2, b"two");
    let copy = dir.path().join("copy");
    let mut seen = None;
    kv.checkpoint(&copy, &mut |copy| {
        seen = copy.get(Family::State, &1_u64.to_be_bytes())?;
        Ok(())
    })
    .unwrap();
    assert_eq!(seen.as_deref(), Some(&b"one"[..]));
    put(&kv, Family::State, 1, b"later");
    put(&kv, Family::Keys, 3, b"more");

    let other = Rocks::open(&RocksConfig::new(dir.path().join("other"))).unwrap();
    put(&other, Family::State, 9, b"gone");
    other.flush(Durable::Now).unwrap();
    for _ in 0..2 {
        other.restore(&copy).unwrap();
        assert_eq!(other.get(Family::State, &1_u64.to_be_bytes()).unwrap().unwrap(), b"one");
        assert_eq!(keys(&other, Family::State), [1]);
        assert_eq!(keys(&other, Family::Queue), [2]);
        // Writes to the store must not affect the checkpoint.
        put(&other, Family::State, 1, b"changed");
        put(&other, Family::Queue, 5, b"five");
        other.flush(Durable::Now).unwrap();
    }
    drop(other);
    let other = Rocks::open(&RocksConfig::new(dir.path().join("other"))).unwrap();
    assert_eq!(keys(&other, Family::Queue), [2, 5]);
    assert_eq!(keys(&kv, Family::Keys), [3], "the original goes on");
}

#[test]
fn a_store_in_use_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let config = RocksConfig::new(dir.path());
    let _held = Rocks::open(&config).unwrap();
    assert!(matches!(Rocks::open(&config), Err(Error::Store { action: "open", .. })));
}
