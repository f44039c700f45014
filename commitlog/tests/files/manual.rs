//! A log without a thread, and linking files into and out of its directory.

use crate::node::{Outcomes, config, identity, records};
use commitlog::{CommitLog, Disk, FileDisk, SimDisk};

#[test]
fn a_log_without_a_thread_works_when_it_is_told_to() {
    let disk = SimDisk::new();
    let (log, manual, _) = CommitLog::open_manual(config(), disk.clone(), identity()).unwrap();
    let outcomes = Outcomes::default();
    log.append(records(1, 0..3, 100), outcomes.named(1)).unwrap();
    assert_eq!(outcomes.done(), []);
    manual.work();
    assert_eq!(outcomes.done(), [1]);
    // The caller that is about to wait runs the queued jobs.
    log.append(records(1, 3..5, 100), outcomes.named(2)).unwrap();
    log.before_waiting();
    assert_eq!(outcomes.done(), [1, 2]);

    log.append(records(1, 5..6, 100), outcomes.named(3)).unwrap();
    log.close().unwrap();
    assert_eq!(outcomes.done(), [1, 2, 3]);
    log.close().unwrap();
    drop(log);
    let (log, _, recovered) = CommitLog::open_manual(config(), disk, identity()).unwrap();
    assert!(recovered.clean);
    assert_eq!(log.state().last.unwrap().index.0, 5);
    assert_eq!(log.reader().state(), log.state());
}

#[test]
fn disks_take_files_in_and_give_them_out() {
    let dir = tempfile::tempdir().unwrap();
    let outside = dir.path().join("outside");
    let inside = dir.path().join("inside");
    std::fs::write(&outside, b"new").unwrap();
    let disks: [Box<dyn Disk>; 2] =
        [Box::new(SimDisk::new()), Box::new(FileDisk::new(inside).unwrap())];
    for (number, disk) in disks.into_iter().enumerate() {
        disk.create("there").unwrap().preallocate(100).unwrap();
        disk.link_in(&outside, "there").unwrap();
        assert_eq!(disk.open("there").unwrap().size().unwrap(), 3, "in the place of the old one");
        let out = dir.path().join(number.to_string());
        disk.link_out("there", &out).unwrap();
        assert_eq!(std::fs::read(out).unwrap(), b"new");
        assert!(disk.link_out("not there", &outside).is_err());
    }
}
