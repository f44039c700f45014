//! Released segments go although older ones stay, and a replica with such a log restarts, catches
//! up, is repaired and is backed up.

use std::path::PathBuf;
use std::time::Instant;

use crate::snapshots::{group_with, write};
use crate::support::{Cluster, KEEP, Node, RELEASE, SEGMENT, TIMEOUT, eventually};
use raft::{BackupOptions, BackupTarget, LogOffset, Spans, StateMachine as _};

/// Writes a backlog, traffic, a second backlog and more traffic, and releases the traffic.
fn make_gaps(cluster: &Cluster) {
    for _ in 0..2 {
        write(cluster, KEEP, 40);
        write(cluster, "traffic", 80);
    }
    cluster.propose(RELEASE);
}

fn removed(node: &Node) -> Spans {
    node.group().reader().read_or_repair(|log| Ok(log.removed())).unwrap_or_default()
}

fn segment_path(cluster: &Cluster, id: u64, number: u64) -> PathBuf {
    cluster.data_dir(id).join("log").join(commitlog::segment_name(LogOffset(number * SEGMENT)))
}

/// Waits until all running nodes have removed exactly the released segments, and reads the backlog
/// from each. Returns the gaps.
fn agree(cluster: &Cluster) -> Spans {
    // Unlike `Cluster::converged`, this allows for the snapshots that some nodes have installed.
    let leader = &cluster.nodes[&cluster.leader()];
    eventually("all nodes have applied the leader's log", || {
        let last = leader.status().last;
        cluster.running_nodes().all(|node| node.status().applied == last).then_some(())
    });

    let released = leader.machine.released();
    assert!(released.iter().count() >= 2 && released.skip(LogOffset(0)) == LogOffset(0));

    for node in cluster.running_nodes() {
        eventually("the released segments are gone", || (removed(node) == released).then_some(()));
        assert_eq!(node.machine.state().digest, leader.machine.state().digest);
        let span = node.group().log_span().unwrap();
        assert!(node.group().log_bytes() + released.bytes() >= span.end.0);
        assert!(node.group().log_bytes() < span.end.0 - released.bytes() + SEGMENT);

        let mut backlog = node.machine.state().commands;
        backlog.retain(|(_, bytes)| bytes.starts_with(KEEP.as_bytes()));
        assert!(backlog.len() >= 80);
        for (position, bytes) in backlog {
            let read = node.group().reader().bytes(position, u32::try_from(bytes.len()).unwrap());
            assert_eq!(read.unwrap(), bytes, "node {}", node.id());
        }
    }
    released
}

#[test]
fn released_segments_go_everywhere_and_a_restart_knows_it() {
    let mut cluster = group_with(|_| {});
    make_gaps(&cluster);
    let gaps = agree(&cluster);

    cluster.kill_all();
    let parts = raft::inspect::inspect(&cluster.data_dir(1), true).unwrap();
    assert!(parts.iter().all(|part| part.problem.is_none()), "{parts:#?}");
    assert_eq!(parts.iter().filter(|part| part.name == "log, gap").count(), 2);

    cluster.start_all();
    cluster.propose("after");
    assert_eq!(agree(&cluster), gaps);

    // A search of the log continues after a gap.
    let reader = cluster.nodes[&1].group().reader();
    let mut next = raft::LogIndex(0);
    let mut skips = 0;
    while let [first, ..] = &reader.entries(next, 0).unwrap()[..] {
        skips += usize::from(first.log_id.index > next);
        next = first.log_id.index.next();
    }
    assert!(skips <= 2 && Some(next) > cluster.nodes[&1].status().purged);
}

#[test]
fn a_follower_whose_log_ends_in_a_gap_gets_a_snapshot_and_then_sends_one() {
    let mut cluster = group_with(|_| {});
    let away = cluster.follower();
    write(&cluster, KEEP, 40);
    write(&cluster, "traffic", 60);
    cluster.converged();
    cluster.node(away).shutdown();
    write(&cluster, "traffic", 40);
    make_gaps(&cluster);
    agree(&cluster);

    cluster.node(away).start();
    agree(&cluster);
    assert!(cluster.nodes[&away].machine.state().installed >= 1);

    let leader = cluster.leader();
    let other = (1..=3).find(|id| *id != leader && *id != away).unwrap();
    cluster.node(other).kill();
    make_gaps(&cluster);
    agree(&cluster);
    cluster.node(leader).kill();
    cluster.node(other).start();
    assert_eq!(cluster.leader(), away);
    agree(&cluster);
}

#[test]
fn a_receiver_without_space_first_removes_what_lies_in_the_offered_gaps() {
    let mut cluster = group_with(|config| config.snapshot_rate = 1 << 20);
    let away = cluster.follower();
    write(&cluster, KEEP, 40);
    write(&cluster, "traffic", 100);
    cluster.converged();
    cluster.node(away).shutdown();
    write(&cluster, "traffic", 40);
    write(&cluster, KEEP, 200);
    make_gaps(&cluster);
    agree(&cluster);

    cluster.node(away).start();
    let installing = cluster.data_dir(away).join("snapshot/installing");
    eventually("a dead segment has gone", || {
        assert!(!installing.exists(), "it went with the installation");
        (!segment_path(&cluster, away, 3).exists()).then_some(())
    });
    assert!(segment_path(&cluster, away, 0).exists());
    let refused = backup(&cluster.nodes[&away]).unwrap_err();
    assert!(matches!(refused, raft::BackupError::NotWhole), "{refused}");

    cluster.node(away).kill();
    cluster.node(away).start();
    agree(&cluster);
}

#[test]
fn a_lost_segment_beside_a_gap_is_fetched_from_a_peer() {
    let mut cluster = group_with(|_| {});
    make_gaps(&cluster);
    let gaps = agree(&cluster);
    let first_gap = gaps.iter().next().unwrap();
    let follower = cluster.follower();

    for number in [0, first_gap.start.0 / SEGMENT - 1, first_gap.end.0 / SEGMENT] {
        cluster.node(follower).kill();
        let path = segment_path(&cluster, follower, number);
        std::fs::remove_file(&path).unwrap();
        let parts = raft::inspect::inspect(&cluster.data_dir(follower), false).unwrap();
        let problems: Vec<_> = parts.into_iter().filter_map(|part| part.problem).collect();
        assert_eq!(problems, [format!("{} is missing", path.file_name().unwrap().display())]);

        cluster.node(follower).start();
        assert!(path.exists());
        assert_eq!(agree(&cluster), gaps);
    }
}

fn backup(node: &Node) -> Result<raft::Backup, raft::BackupError> {
    let deadline = Instant::now() + TIMEOUT;
    let options = BackupOptions { reach: BackupTarget::Stored, rate: None, deadline };
    node.runtime().block_on(node.group().backup(options))
}

#[test]
fn a_backup_lists_the_segments_that_stay_and_pins_them() {
    let cluster = group_with(|_| {});
    make_gaps(&cluster);
    let gaps = agree(&cluster);
    let node = &cluster.nodes[&cluster.follower()];
    let backup = backup(node).unwrap();
    let offered = commitlog::Gap::between(&backup.contents().segments);
    assert_eq!(offered.iter().map(commitlog::Gap::offsets).collect::<Spans>(), gaps);

    make_gaps(&cluster);
    let leader = &cluster.nodes[&cluster.leader()];
    eventually("the leader has more gaps", || (removed(leader) != gaps).then_some(()));
    assert_eq!(removed(node), gaps);

    drop(backup);
    agree(&cluster);
}

#[test]
fn a_backup_keeps_only_the_segments_that_it_has_yet_to_read() {
    let cluster = group_with(|_| {});
    write(&cluster, KEEP, 40);
    write(&cluster, "traffic", 160);
    cluster.converged();
    let node = &cluster.nodes[&cluster.follower()];
    let backup = backup(node).unwrap();

    // The last older segments are still to be read.
    let contents = backup.contents();
    let [.., read, unread, newest] = contents.segments[..] else { panic!("{contents:?}") };
    let files = u32::try_from(contents.state.len() + contents.segments.len()).unwrap();
    backup.release_all_but([files - 3, files - 2]);
    write(&cluster, "traffic", 80);
    cluster.propose(RELEASE);

    let ends_at = |base| removed(node).iter().next_back().is_some_and(|gap| gap.end == base);
    eventually("the other segments are gone", || ends_at(read.base).then_some(()));
    backup.release(files - 3);
    eventually("the segment that was read is gone", || ends_at(unread.base).then_some(()));
    backup.release(files - 2);
    backup.release(files - 1);
    eventually("only the newest is held", || ends_at(newest.base).then_some(()));
}

#[test]
fn a_leader_removes_the_segments_of_a_snapshot_once_they_are_sent() {
    let mut cluster = group_with(|config| config.snapshot_rate = 640 << 10);
    let away = cluster.follower();
    cluster.node(away).shutdown();
    write(&cluster, KEEP, 400);
    make_gaps(&cluster);
    let gaps = agree(&cluster);
    write(&cluster, "traffic", 80);

    let leader = &cluster.nodes[&cluster.leader()];
    leader.runtime().block_on(leader.group().make_snapshot()).unwrap();

    // The backlog before the gaps is sent last, and takes long.
    cluster.node(away).start();
    let leader = &cluster.nodes[&cluster.leader()];
    let incoming = cluster.data_dir(away).join("snapshot/incoming/log");
    let has_arrived = |base| incoming.join(commitlog::segment_name(base)).exists();
    let after_gaps = gaps.iter().next_back().unwrap().end;
    eventually("the transfer has begun", || has_arrived(after_gaps).then_some(()));

    cluster.propose(RELEASE);
    eventually("the leader has freed more", || (removed(leader) != gaps).then_some(()));
    assert_eq!(cluster.nodes[&away].machine.state().installed, 0, "the transfer goes on");
    agree(&cluster);
}
