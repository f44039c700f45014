//! Maps each injected bug to the run that detects it.

use crate::checker::Kind;

/// The configuration of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    pub workload: &'static str,
    pub nemesis: &'static str,
    pub nodes: u8,
    /// Seconds of workload under faults.
    pub seconds: u64,
    /// A fixed schedule in the format of `schedule.json`. If empty, the seed determines it.
    pub schedule: &'static str,
    pub set: &'static [&'static str],
    /// Requests per second.
    pub rate: u64,
}

/// Low enough for two parallel runs on two CPUs.
const RATE: u64 = 600;

/// A bug or positive control that must be detected.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    /// The value for `fault.bug`, or a control's name such as `PC1`.
    pub name: &'static str,
    /// A description of the bug.
    pub what: &'static str,
    pub setup: Setup,
    /// The run must report at least one of these anomalies.
    pub expects: &'static [Kind],
}

impl Case {
    /// Whether this is a positive control: an unsafe setting instead of a bug.
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.name.starts_with("PC")
    }
}

/// A bug that is detected by simulation.
#[derive(Debug, Clone, Copy)]
pub struct Simulated {
    pub name: &'static str,
    pub what: &'static str,
    /// The reported violation must contain one of these texts.
    pub shows: &'static [&'static str],
}

/// The fast cases, which cover all layers.
pub const FAST: &[&str] = &["B02", "B05", "B09", "B15", "B33", "B26", "PC1"];

const fn setup(workload: &'static str, nemesis: &'static str, seconds: u64) -> Setup {
    Setup { workload, nemesis, nodes: 3, seconds, schedule: "", set: &[], rate: RATE }
}

const PART_LEADER: Setup = setup("log", "part-leader", 9);
const POWER_ALL: Setup = setup("log", "power-all", 5);
const TXN: Setup = setup("txn", "none", 5);
const TXN_RESTART: Setup = setup("txn", "restart", 9);
const DELAY_TRANSFER: Setup = setup("delay", "transfer", 9);
const IDEM_KILL: Setup = setup("idem", "kill", 9);
const LOG_KILL: Setup = setup("log", "kill", 9);

/// The anomalies of lost acknowledged writes. If a majority's logs end before their applied index,
/// the group is stranded and has no final read. Slow recovery is no evidence: the machine may be
/// slow.
const LOST: &[Kind] = &[
    Kind::LostWrite,
    Kind::InconsistentOffset,
    Kind::StaleMaxOffset,
    Kind::StalePoll,
    Kind::Stranded,
];

/// One leadership transfer, to n3 with this seed, and then time for routes to update. The fault is
/// too short for a second transfer, which could return to the first leader and hide a stale route.
const ONE_TRANSFER: &str = r#"{"steps":[{"at_ms":1000,"class":"transfer","target":"cluster",
"lasts_ms":50,"seed":1}]}"#;

const fn case(
    name: &'static str,
    what: &'static str,
    setup: Setup,
    expects: &'static [Kind],
) -> Case {
    Case { name, what, setup, expects }
}

/// The cases that are detected on real clusters.
pub const CASES: &[Case] = &[
    case(
        "B01",
        "sends are acknowledged without a quorum",
        PART_LEADER,
        &[Kind::LostWrite, Kind::InconsistentOffset],
    ),
    case("B02", "the log is not synced", POWER_ALL, LOST),
    case("B05", "reads skip ReadIndex", PART_LEADER, &[Kind::StaleMaxOffset, Kind::StalePoll]),
    case(
        "B06",
        "a replica treats every received entry as committed",
        Setup { nodes: 5, ..setup("log", "part-halves", 12) },
        &[Kind::InconsistentOffset, Kind::Divergence, Kind::Panic, Kind::UnexpectedExit],
    ),
    case(
        "B07",
        "the applied index is durable before the applied changes",
        LOG_KILL,
        &[Kind::Divergence, Kind::InconsistentOffset, Kind::Gap, Kind::LostWrite],
    ),
    case(
        "B08",
        "committed offsets are served from a leader-local table",
        setup("offset", "none", 5),
        &[Kind::NonLinearizable],
    ),
    case("B09", "a half message is visible at once", TXN, &[Kind::EarlyHalf]),
    case("B10", "conflicting resolutions are accepted", TXN, &[Kind::Conflict]),
    case(
        "B11",
        "a transaction's resolution is not stored",
        TXN_RESTART,
        &[Kind::DoubleCommit, Kind::CheckAfterResolve, Kind::Divergence],
    ),
    case(
        "B12",
        "timers use each replica's clock",
        setup("delay", "clock-bump", 9),
        &[Kind::Early, Kind::Divergence],
    ),
    case(
        "B13",
        "a new leader does not fire earlier timers",
        DELAY_TRANSFER,
        &[Kind::Late, Kind::LostWrite, Kind::Stuck],
    ),
    case(
        "B14",
        "the firing of a timer is not stored",
        setup("delay", "restart", 9),
        &[Kind::Duplicate, Kind::Divergence],
    ),
    case(
        "B15",
        "acks are confirmed from memory",
        setup("queue", "kill", 8),
        &[Kind::RedeliveryAfterAck],
    ),
    case("B16", "leases expire too early", setup("queue", "none", 5), &[Kind::DoubleLease]),
    case(
        "B17",
        "a blocked message group is still delivered",
        setup("fifo", "none", 5),
        &[Kind::HolViolation, Kind::FifoDoubleOwner],
    ),
    case(
        "B18",
        "after a snapshot install, each queue starts in its middle",
        setup("meta", "scenario:snapshot-lag", 30),
        &[Kind::Divergence],
    ),
    case(
        "B19",
        "a replica that lost the end of its log votes at once",
        setup("log", "scenario:damaged-voter", 15),
        &[Kind::LostWrite, Kind::InconsistentOffset, Kind::Divergence, Kind::Panic],
    ),
    case(
        "B20",
        "body checksums are not verified",
        Setup {
            rate: 4_000,
            set: &["raft.scrub_rate=0"],
            ..setup("log", "bitflip-log,transfer", 30)
        },
        &[Kind::CorruptPayload],
    ),
    case(
        "B21",
        "corruption in synced data truncates the log",
        setup("log", "scenario:damaged-voter", 15),
        &[Kind::LostWrite, Kind::InconsistentOffset, Kind::Divergence, Kind::Panic],
    ),
    case("B22", "a failed sync is ignored", setup("log", "eio-sync", 9), &[Kind::Unnoticed]),
    case(
        "B23",
        "a disk that was full once is treated as full forever",
        setup("log", "enospc", 9),
        &[Kind::Standstill],
    ),
    case("B24", "the deduplication window is too short", IDEM_KILL, &[Kind::Duplicate]),
    case(
        "B26",
        "a proposed request is reported as not applied",
        setup("log", "fsfreeze,pause", 10),
        &[Kind::AbortedRead],
    ),
    case("B27", "a batch is two entries", LOG_KILL, &[Kind::BatchTorn]),
    case(
        "B28",
        "reads trust a lease by the wall clock",
        PART_LEADER,
        &[Kind::StaleMaxOffset, Kind::StalePoll],
    ),
    case(
        "B29",
        "the log is purged before its snapshot is on disk",
        setup("meta", "scenario:purge-then-power", 30),
        &[Kind::NotReady, Kind::Stranded],
    ),
    case(
        "B30",
        "a repeated send gets another offset",
        // A stored message is sent again if the leader is killed before it responds.
        setup("idem", "moment", 12),
        &[Kind::OffsetMismatch, Kind::InconsistentOffset],
    ),
    case(
        "B31",
        "a member that left keeps its queues",
        setup("rebalance", "none", 20),
        &[Kind::Unowned],
    ),
    case(
        "B32",
        "NameServers learn only of the first leader",
        // Routes may name no leader for 15 s before they name the first one again. Routes of the
        // last two seconds are not checked, because the final reads transfer leadership.
        Setup { schedule: ONE_TRANSFER, ..setup("meta", "transfer", 28) },
        &[Kind::StaleRoute],
    ),
    case(
        "B33",
        "log time follows each replica's clock",
        setup("log", "none", 4),
        &[Kind::Divergence],
    ),
    case(
        "B34",
        "a new leader does not check existing transactions",
        setup("txn", "transfer", 9),
        &[Kind::CheckMissing, Kind::LostCommit],
    ),
    case(
        "PC1",
        "flush = async, and all nodes lose power",
        Setup { set: &["flush=async"], ..POWER_ALL },
        LOST,
    ),
    case(
        "PC2",
        "read.mode = follower, and a follower is partitioned",
        // This workload's readers use only requests that a leaderless follower can serve, so they
        // keep reading from it.
        Setup { set: &["read.mode=follower"], ..setup("broadcast", "part-one", 8) },
        &[Kind::StalePoll],
    ),
    case(
        "PC3",
        "flush = async, and a single replica loses power",
        Setup { nodes: 1, set: &["flush=async"], ..POWER_ALL },
        LOST,
    ),
];

/// The bugs that are detected by simulation.
pub const SIMULATED: &[Simulated] = &[
    Simulated {
        name: "B03",
        what: "the directory is not synced for a new segment",
        shows: &["lacks entries", "cannot be read", "never happened"],
    },
    Simulated { name: "B04", what: "the hard state is not synced", shows: &["revokes"] },
    Simulated {
        name: "B25",
        what: "writes buffered before a segment roll are dropped",
        shows: &["log is corrupt"],
    },
    Simulated {
        name: "B35",
        what: "installing a snapshot keeps the old membership",
        shows: &["uses members"],
    },
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::Schedule;

    #[test]
    fn names_are_unique_and_schedules_parse() {
        let mut names: Vec<&str> = CASES.iter().map(|case| case.name).collect();
        names.extend(SIMULATED.iter().map(|bug| bug.name));
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
        assert!(FAST.iter().all(|fast| names.contains(fast)));
        for case in CASES.iter().filter(|case| !case.setup.schedule.is_empty()) {
            serde_json::from_str::<Schedule>(case.setup.schedule).expect(case.name);
        }
    }
}
