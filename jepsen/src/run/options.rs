//! The options of a run.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;

use super::disk_archive::Keep;
use super::protocol::Protocol;
use super::workloads::CROWDS;
use crate::history::Workload;
use crate::nemesis::{Class, SCENARIO, Scenario, Schedule, Target};

const OVER_REMOTING: [Workload; 4] =
    [Workload::Log, Workload::Offset, Workload::Fifo, Workload::Txn];

/// A run against a real cluster.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Client workload: queue, log, offset, fifo, txn, delay, rebalance, idem, broadcast, meta,
    /// acl, lite, or a combination such as log+offset.
    #[arg(long, short, default_value = "log")]
    pub workload: String,
    /// The clients' protocol.
    #[arg(long, value_enum, default_value = "grpc")]
    pub protocol: Protocol,
    /// Faults to inject: classes or packages of `jepsen nemeses`, comma-separated; `none`, `all`;
    /// or scenarios, `scenario:NAME`, which run in sequence.
    #[arg(long, short, default_value = "kill")]
    pub nemesis: String,
    /// Targets of faults that allow a choice, such as leader or follower.
    #[arg(long, value_enum, value_delimiter = ',', conflicts_with = "schedule")]
    pub targets: Vec<Target>,
    /// Seconds of workload under faults.
    #[arg(long, default_value_t = 30)]
    pub time: u64,
    /// Target request rate per second.
    #[arg(long, default_value_t = 1_000)]
    pub rate: u64,
    /// Multiplier for the number of clients, each with at most one request in flight [default: as
    /// the rate requires].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(CROWDS)))]
    pub crowds: Option<u32>,
    /// Replicas of the broker group.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: u8,
    /// Seed for the clients' requests and the fault schedule; chosen and printed if absent.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Seconds between the end of a fault and the next, on average.
    #[arg(long, default_value_t = 1.0)]
    pub nemesis_interval: f64,
    /// Concurrent faults, as long as a majority stays intact.
    #[arg(long, default_value_t = 1)]
    pub lanes: u64,
    /// Corrupts any node, even before others are repaired. The cluster may then stop permanently;
    /// its responses are still checked.
    #[arg(long)]
    pub beyond_model: bool,
    /// Replays the fault schedule of an earlier run, regardless of the seed.
    #[arg(long)]
    pub schedule: Option<PathBuf>,
    /// Directory of `broker` and `namesrv` [default: that of this binary].
    #[arg(long)]
    pub bin: Option<PathBuf>,
    /// Directory of the binaries that nodes start on; `upgrade` moves them to those of --bin.
    #[arg(long)]
    pub prev_bin: Option<PathBuf>,
    /// Directory for the results of runs.
    #[arg(long, default_value = "store")]
    pub store: PathBuf,
    /// Directory for the nodes' disks [default: in memory].
    #[arg(long, default_value = "/dev/shm")]
    pub disks: PathBuf,
    /// Which runs keep the disks of their nodes: `nodes/disks.tar.gz`.
    #[arg(long, value_enum, default_value = "fail")]
    pub keep: Keep,
    /// tight: small segments, so that the log rolls and purges constantly. tiered: the same, and
    /// messages move to tiered storage after a second. prod: neither.
    #[arg(long, value_parser = ["tight", "tiered", "prod"], default_value = "tight")]
    pub profile: String,
    /// Additional broker settings: KEY=VALUE.
    #[arg(long)]
    pub set: Vec<String>,
    /// Time limit in seconds for the final reads after the faults.
    #[arg(long, default_value_t = 60)]
    pub final_time_limit: u64,
    /// Time limit in seconds for the whole run.
    #[arg(long, default_value_t = 0)]
    pub time_limit: u64,
    /// Minimum coverage: NAME=COUNT, for leader-changes, lost-bytes, or any other counter of the
    /// results.
    #[arg(long)]
    pub want: Vec<String>,
}

impl Options {
    /// Whether `--prev-bin` has a broker other than the one in `programs`.
    #[must_use]
    pub fn begins_with_others_than(&self, programs: &Path) -> bool {
        let broker = |directory: &Path| directory.join("broker").canonicalize().ok();
        let earlier = self.prev_bin.as_deref().and_then(broker);
        earlier.is_some() && earlier != broker(programs)
    }

    /// Parses `--workload`.
    pub fn workloads(&self) -> Result<Vec<Workload>> {
        let workloads = self.named_workloads()?;
        let supported = |workload| OVER_REMOTING.contains(workload);
        if self.protocol == Protocol::Remoting && !workloads.iter().all(supported) {
            bail!("--protocol remoting supports only the workloads log, offset, fifo and txn");
        }
        Ok(workloads)
    }

    fn named_workloads(&self) -> Result<Vec<Workload>> {
        let all = [
            ("queue", Workload::Queue),
            ("log", Workload::Log),
            ("offset", Workload::Offset),
            ("fifo", Workload::Fifo),
            ("txn", Workload::Txn),
            ("delay", Workload::Delay),
            ("rebalance", Workload::Rebalance),
            ("idem", Workload::Idem),
            ("broadcast", Workload::Broadcast),
            ("meta", Workload::Meta),
            ("acl", Workload::Acl),
            ("lite", Workload::Lite),
        ];
        if self.workload == "mix" {
            let workloads = all.iter().map(|(_, workload)| *workload);
            return Ok(workloads.filter(|workload| Workload::Mix.includes(*workload)).collect());
        }
        let names = || all.map(|(name, _)| name).join(", ");
        let of = |word: &str| match all.iter().find(|(name, _)| *name == word) {
            Some((_, workload)) => Ok(*workload),
            None => bail!("no workload is named {word}; expected one of {}, mix", names()),
        };
        self.workload.split('+').map(of).collect()
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        self.nemesis.split(',').filter(|word| *word != "none" && !word.is_empty())
    }

    /// The scenarios in `--nemesis`, in order.
    pub fn scenarios(&self) -> Result<Vec<Scenario>> {
        let names = self.words().filter_map(|word| word.strip_prefix(SCENARIO));
        let mut scenarios = Vec::new();
        for name in names {
            let Some(scenario) = Scenario::of(name) else {
                let all: Vec<&str> = Scenario::ALL.iter().map(|one| one.name()).collect();
                bail!("no scenario is named {name}; expected one of {}", all.join(", "));
            };
            if self.nodes < scenario.nodes() {
                bail!("{SCENARIO}{name} needs {} nodes", scenario.nodes());
            }
            if scenario.cuts_log() && self.workload != "meta" {
                bail!("{SCENARIO}{name} purges the clients' messages: use --workload meta");
            }
            scenarios.push(scenario);
        }
        if !scenarios.is_empty() && !self.targets.is_empty() {
            bail!("scenarios choose their own targets: remove --targets");
        }
        if !scenarios.is_empty() && self.words().count() != scenarios.len() {
            bail!("scenarios must run without other faults");
        }
        Ok(scenarios)
    }

    /// All fault classes that the machine must support for this run.
    pub fn needed(&self) -> Result<Vec<Class>> {
        let mut classes = self.classes()?;
        classes.extend(self.scenarios()?.iter().flat_map(|scenario| scenario.classes()));
        classes.extend(self.earlier()?.iter().flat_map(Schedule::classes));
        Ok(classes)
    }

    /// The schedule to replay, if `--schedule` is given.
    pub fn earlier(&self) -> Result<Option<Schedule>> {
        let Some(path) = &self.schedule else { return Ok(None) };
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        let schedule = serde_json::from_str(&text).with_context(|| path.display().to_string())?;
        Ok(Some(schedule))
    }

    /// The fault classes and packages in `--nemesis`, as classes.
    pub fn classes(&self) -> Result<Vec<Class>> {
        let mut classes = Vec::new();
        for word in self.words().filter(|word| !word.starts_with(SCENARIO)) {
            let found = match word {
                "all" => Class::ALL.to_vec(),
                word => Class::of(word),
            };
            // `all` includes upgrades only with `--prev-bin`. Naming `upgrade` without it is
            // reported later.
            let found: Vec<Class> = match word {
                "all" if self.prev_bin.is_none() => {
                    found.into_iter().filter(|class| *class != Class::Upgrade).collect()
                }
                _ => found,
            };
            if found.is_empty() {
                let all: Vec<&str> = Class::ALL.iter().map(|class| class.name()).collect();
                bail!("no fault is named {word}; expected one of {}", all.join(", "));
            }
            // A package omits classes that need more nodes. A class that is named is kept.
            let fits_cluster =
                |class: &Class| class.name() == word || 5 <= self.nodes || !class.needs_five();
            let hits = |class: &Class| !class.targets_among(&self.targets).is_empty();
            let found: Vec<Class> = found.into_iter().filter(hits).collect();
            if found.is_empty() {
                bail!("{word} matches none of the --targets");
            }
            classes.extend(found.into_iter().filter(fits_cluster));
        }
        classes.sort_unstable();
        classes.dedup();
        if let Some(class) = classes.iter().find(|c| c.needs_five() && self.nodes < 5) {
            bail!("{} needs five nodes", class.name());
        }
        Ok(classes)
    }
}

/// The directory of the binaries under test: `bin`, or that of this binary.
pub fn programs(bin: Option<&Path>) -> Result<PathBuf> {
    Ok(match bin {
        Some(bin) => bin.to_owned(),
        None => std::env::current_exe()?.parent().map(Path::to_owned).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Program {
        #[command(flatten)]
        options: Options,
    }

    fn classes(line: &str) -> Result<Vec<Class>> {
        Program::parse_from(line.split(' ')).options.classes()
    }

    #[test]
    fn remoting_is_refused_for_workloads_that_need_grpc() {
        let workloads = |names| {
            Program::parse_from(["run", "--protocol", "remoting", "-w", names]).options.workloads()
        };
        assert!(workloads("log+offset+fifo+txn").is_ok());
        assert!(workloads("log+queue").is_err() && workloads("mix").is_err());
    }

    #[test]
    fn targets_filter_a_package_and_reject_a_class_without_a_match() {
        let both = classes("run -n kill").expect("classes");
        assert_eq!(both, [Class::Kill, Class::KillAll]);
        assert_eq!(classes("run -n kill --targets leader").expect("one class"), [Class::Kill]);
        let error =
            classes("run -n pause,kill-all --targets leader,follower").expect_err("refused");
        assert!(error.to_string().contains("kill-all matches none of the --targets"), "{error}");
    }
}
