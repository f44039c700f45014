//! Tests a store whose disk fills up during a flush.
#![allow(clippy::unwrap_used, reason = "a test")]

use std::thread;
use std::time::{Duration, Instant};

use broker_state::store::{Batch, Durable, Family, Kv, Rocks, RocksConfig};
use tests::file_system::Mount;

const MIB: u64 = 1 << 20;

fn write(store: &Rocks, key: u64, value: &[u8]) -> Result<(), broker_state::store::Error> {
    let mut batch = Batch::default();
    batch.put(Family::State, &key.to_be_bytes(), value);
    store.write(&batch)
}

/// A write on a full disk fails, which stops the broker. Once there is space again, a write waits
/// until the store has recovered.
#[test]
#[ignore = "needs root to mount file systems"]
fn a_store_that_ran_out_of_space_takes_writes_when_there_is_some_again() {
    let mount = Mount::new(200 * MIB);
    let store = Rocks::open(&RocksConfig::new(mount.path().join("state"))).unwrap();
    // Data that does not compress.
    let value: Vec<u8> = (0..2_500_u32).flat_map(|n| n.pow(2).to_le_bytes()).collect();
    (0..2_000).for_each(|key| write(&store, key, &value).unwrap());
    mount.fill();
    store.flush(Durable::Soon).unwrap();
    let until = Instant::now() + Duration::from_secs(10);
    let failed = loop {
        match write(&store, 2_000, b"small") {
            Err(error) => break error,
            Ok(()) => assert!(Instant::now() < until, "the flush found space"),
        }
        thread::yield_now();
    };
    assert!(failed.is_full() && !failed.is_corruption(), "{failed:?}");
    mount.empty();
    write(&store, 2_001, &value).unwrap();
    store.flush(Durable::Now).unwrap();
    for key in [0, 1_999, 2_001_u64] {
        let found = store.get(Family::State, &key.to_be_bytes()).unwrap();
        assert_eq!(found.as_ref(), Some(&value), "{key}");
    }
}
