//! One operator run, from the start of the cluster to the verdict.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::future::join_all;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::check::{Verdict, check};
use super::consumer::{Consumer, Presence};
use super::disks;
use super::history::{Action, Event, History, Mode, Protocol};
use super::mixed;
use super::mqadmin::Mqadmin;
use super::options::{Nemesis, Options};
use super::placement::{self, EVENTS, LEDGER};
use super::producer::Producer;
use super::queues::{self, ARCHIVE, FIRST, ORDERS, PAYMENTS, SECOND, TOPICS};
use super::regions::{self, Region};
use super::stage::{Stage, Stages};
use crate::db::{Cluster, ClusterConfig, Member};
use crate::net::Switch;
use crate::run::{programs, scratch};

/// The file with the verdict, in the run's directory.
const VERDICT: &str = "verdict.json";

/// Visible to this run alone.
const NETWORK: [u8; 3] = [10, 77, 0];
const REPLICAS: u8 = 3;
/// The disk thresholds keep their defaults.
const SETTINGS: [(&str, &str); 3] =
    [("workers", "1"), ("log.segment_size", "9MiB"), ("limits.invisible_min", "1s")];

const BODY_BYTES: usize = 64;
const SEND_PAUSE: Duration = Duration::from_millis(100);
/// Over three segments of [`ARCHIVE`]: eviction spares the newest two.
const ARCHIVE_MESSAGES: usize = 120;
const ARCHIVE_BODY_BYTES: usize = 256 << 10;

/// For the archive's messages and the first positions of the consumer groups.
const START_TIMEOUT: Duration = Duration::from_secs(90);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);

const ONLINE: Presence = Presence::From(Stage::Running);
const CONSUMERS: [(&str, &str, Mode, Presence); 9] = [
    ("pop", ORDERS, Mode::Pop, ONLINE),
    ("classic", ORDERS, Mode::Clustering, ONLINE),
    ("offline-pop", ORDERS, Mode::Pop, Presence::Offline),
    ("offline-classic", ORDERS, Mode::Clustering, Presence::Offline),
    ("pop", PAYMENTS, Mode::Pop, ONLINE),
    ("classic", PAYMENTS, Mode::Clustering, ONLINE),
    ("late-classic", PAYMENTS, Mode::Clustering, Presence::From(Stage::Shrunk)),
    ("broadcast-grpc", PAYMENTS, Mode::Broadcast(Protocol::Grpc), ONLINE),
    ("broadcast-classic", PAYMENTS, Mode::Broadcast(Protocol::Remoting), ONLINE),
];

/// The consumer groups of the `placement` nemesis, and the producers of its ordered topic.
const PLACEMENT_CONSUMERS: [(&str, &str, Mode, Presence); 3] = [
    ("ordered", LEDGER, Mode::Ordered, ONLINE),
    ("final", LEDGER, Mode::FinalRead, Presence::From(Stage::Draining)),
    ("final", EVENTS, Mode::FinalRead, Presence::From(Stage::Draining)),
];
/// The consumer groups of the `regions` nemesis.
const REGION_CONSUMERS: [(&str, &str, Mode, Presence); 6] = [
    ("pop", ORDERS, Mode::Pop, ONLINE),
    ("classic", ORDERS, Mode::Clustering, ONLINE),
    ("pop", PAYMENTS, Mode::Pop, ONLINE),
    ("classic", PAYMENTS, Mode::Clustering, ONLINE),
    ("final", ORDERS, Mode::FinalRead, Presence::From(Stage::Draining)),
    ("final", PAYMENTS, Mode::FinalRead, Presence::From(Stage::Draining)),
];
const MESSAGE_GROUPS: usize = 16;

/// Runs in the current namespaces, and writes the history, the logs and the verdict into `dir`.
pub(crate) async fn run(options: &Options, id: &str, seed: u64, dir: &Path) -> Result<Verdict> {
    let runs_alone = [Nemesis::Placement, Nemesis::Regions, Nemesis::Mixed]
        .into_iter()
        .any(|nemesis| options.has(nemesis));
    ensure!(!runs_alone || options.has_one(), "the nemeses placement, regions and mixed run alone");
    let bug = options.bug.iter().map(|bug| ("fault.bug", bug.as_str()));
    let mixed_settings = mixed::SETTINGS.into_iter().filter(|_| options.has(Nemesis::Mixed));
    // An eviction that no majority has asked for must show as a loss. The mixed run has expiry.
    let eviction = (!options.has(Nemesis::Mixed)).then_some(("log.expire_unread", "true"));
    let settings = SETTINGS.into_iter().chain(mixed_settings).chain(eviction).chain(bug);
    let layout = ClusterConfig {
        nodes: REPLICAS,
        nameservers: 1,
        programs: programs(options.bin.as_deref())?,
        scratch: scratch(&options.disks, id),
        logs: dir.join("nodes"),
        own_disks: options.has(Nemesis::Disks),
        torn_disks: false,
        settings: settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        environment: Vec::new(),
    };
    let cluster = Arc::new(Cluster::build(&layout, Switch::build(NETWORK)?)?);
    let second = cluster.second_group(&layout, SECOND)?;
    cluster.start();
    second.start();

    let history = &History::new();
    let mqadmin_at = |nameserver: &Member| Mqadmin {
        program: layout.programs.join("mqadmin"),
        nameserver: nameserver.client,
        history,
    };
    let mqadmin = mqadmin_at(&cluster.nameservers[0]);
    let voters: Vec<_> =
        cluster.nodes.iter().map(|node| (FIRST, node)).chain([(SECOND, &second)]).collect();
    let standbys = (options.has(Nemesis::Regions) || options.has(Nemesis::Mixed))
        .then(|| cluster.second_region(&layout, &voters))
        .transpose()?;
    let (name, target) = watch::channel(mqadmin.nameserver);
    let port = TcpListener::bind((cluster.switch.here(), 0)).await?;
    let nameserver = if standbys.is_some() { port.local_addr()? } else { mqadmin.nameserver };
    let regions = standbys.as_ref().map(|(nameserver, brokers)| regions::Operator {
        first: Region {
            brokers: voters.iter().map(|(_, node)| *node).collect(),
            nameserver: &cluster.nameservers[0],
            mqadmin: mqadmin_at(&cluster.nameservers[0]),
        },
        second: Region {
            brokers: brokers.iter().collect(),
            nameserver,
            mqadmin: mqadmin_at(nameserver),
        },
        name,
        scratch: dir,
    });
    let stages = Stages::default();
    let session = Session {
        options,
        seed,
        dir,
        cluster: &cluster,
        second: &second,
        nameserver,
        history,
        mqadmin,
        stages,
        regions,
    };
    let finished = tokio::select! {
        finished = session.run() => finished,
        failed = regions::follow_name(port, target) => failed,
        _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
    };
    // A process cannot be killed while it writes to a frozen disk. Most disks are not frozen.
    cluster.nodes.iter().flat_map(|node| &node.disk).for_each(|disk| drop(disk.thaw()));
    let second_region =
        standbys.iter().flat_map(|(nameserver, brokers)| brokers.iter().chain([nameserver]));
    for node in cluster.members().chain([&second]).chain(second_region) {
        for line in node.panics() {
            history.record(Event::Panic { node: node.name.clone(), line });
        }
    }
    history.write(&dir.join("history.jsonl"))?;
    finished?;
    let verdict = if options.has(Nemesis::Mixed) {
        mixed::check(&history.lines())
    } else {
        check(&history.lines(), &required_actions(options))
    };
    let path = dir.join(VERDICT);
    fs::write(&path, serde_json::to_vec_pretty(&verdict)?)
        .with_context(|| path.display().to_string())?;
    Ok(verdict)
}

fn required_actions(options: &Options) -> Vec<Action> {
    use Action::{
        Close, Extend, FullDisk, Grow, Reassign, Reopen, Restart, Retire, Shrink, SlowDisk,
    };
    let mut actions = Vec::new();
    if options.has(Nemesis::Queues) {
        actions.extend([Extend, Shrink, Grow, Close, Reopen, Retire]);
    }
    if options.has(Nemesis::Disks) {
        actions.extend([FullDisk, SlowDisk]);
    }
    if options.has(Nemesis::Placement) {
        actions.extend([Extend, Shrink, Grow, Close, Reassign, Restart]);
    }
    if options.has(Nemesis::Regions) {
        actions.extend([Action::Switch, Action::Failover, Action::Import, Action::Rejoin]);
    }
    actions
}

struct Session<'a> {
    options: &'a Options,
    seed: u64,
    dir: &'a Path,
    cluster: &'a Arc<Cluster>,
    second: &'a Member,
    nameserver: SocketAddr,
    history: &'a History,
    mqadmin: Mqadmin<'a>,
    stages: Stages,
    regions: Option<regions::Operator<'a>>,
}

impl Session<'_> {
    async fn run(&self) -> Result<()> {
        if self.options.has(Nemesis::Mixed) {
            let site = mixed::Site {
                cluster: self.cluster,
                second: self.second,
                mqadmin: &self.mqadmin,
                regions: self.regions.as_ref(),
                scratch: self.dir,
            };
            let time = Duration::from_secs(self.options.time);
            return Box::pin(mixed::run(site, self.seed, time)).await;
        }

        match &self.regions {
            Some(regions) => regions.create().await?,
            None if self.options.has(Nemesis::Placement) => {
                placement::create(&self.mqadmin).await?;
            }
            None => queues::create(&self.mqadmin).await?,
        }
        let producing = async {
            self.produce().await;
            self.stages.advance(Stage::Draining);
        };
        let disrupting = async {
            self.history.note(self.disrupt().await);
            self.stages.advance(Stage::Ending);
        };
        let consuming = async {
            let deadline = async {
                self.stages.reached(Stage::Draining).await;
                sleep(DRAIN_TIMEOUT).await;
            };
            // The checker reports the groups that did not drain.
            tokio::select! {
                () = self.consume() => {}
                () = deadline => {}
            }
        };
        tokio::join!(producing, Box::pin(disrupting), consuming);
        Ok(())
    }

    async fn produce(&self) {
        let repeats = self.options.has(Nemesis::Placement);
        let of_both = |topic| [(topic, Protocol::Grpc), (topic, Protocol::Remoting)];
        let kinds = if repeats {
            [&[(LEDGER, Protocol::Grpc); MESSAGE_GROUPS][..], &of_both(EVENTS)].concat()
        } else {
            [ORDERS, PAYMENTS].map(of_both).concat()
        };
        let producers = (1..).zip(&kinds).map(async |(number, (topic, protocol))| {
            let mut producer = Producer::new(number, topic, *protocol, self.nameserver);
            while !self.stages.has_reached(Stage::Ending) {
                if repeats {
                    producer.send_and_repeat(BODY_BYTES, self.history).await;
                } else {
                    producer.send(BODY_BYTES, self.history).await;
                }
                sleep(SEND_PAUSE).await;
            }
        });
        join_all(producers).await;
    }

    async fn consume(&self) {
        let final_reads =
            TOPICS.map(|topic| ("final", topic, Mode::FinalRead, Presence::From(Stage::Draining)));
        let groups = if self.options.has(Nemesis::Placement) {
            PLACEMENT_CONSUMERS.to_vec()
        } else if self.regions.is_some() {
            REGION_CONSUMERS.to_vec()
        } else {
            [&CONSUMERS[..], &final_reads].concat()
        };
        let consumers = groups.into_iter().map(|(name, topic, mode, when)| {
            let group = format!("{topic}-{name}");
            Consumer::new(group, topic, mode, self.nameserver, self.history).run(when, &self.stages)
        });
        join_all(consumers).await;
    }

    async fn disrupt(&self) -> Result<()> {
        if let Some(regions) = &self.regions {
            let until = Instant::now() + Duration::from_secs(self.options.time);
            return regions.run(StdRng::seed_from_u64(self.seed), until).await;
        }
        if self.options.has(Nemesis::Placement) {
            let until = Instant::now() + Duration::from_secs(self.options.time);
            let groups = [&self.cluster.nodes[..], std::slice::from_ref(self.second)];
            let random = StdRng::seed_from_u64(self.seed);
            return placement::operate(&self.mqadmin, groups, random, until).await;
        }
        if timeout(START_TIMEOUT, self.prepare()).await.is_err() {
            bail!("the clients did not start within {START_TIMEOUT:?}");
        }
        let until = Instant::now() + Duration::from_secs(self.options.time);
        let mut random = StdRng::seed_from_u64(self.seed);
        let for_queues = StdRng::from_rng(&mut random);
        let for_disks = StdRng::from_rng(&mut random);
        let operating = async {
            if self.options.has(Nemesis::Queues) {
                self.history
                    .note(queues::operate(&self.mqadmin, &self.stages, for_queues, until).await);
            }
        };
        let injecting = async {
            if self.options.has(Nemesis::Disks) {
                self.history
                    .note(disks::inject(self.cluster, self.history, for_disks, until).await);
            }
        };
        tokio::join!(operating, injecting);
        Ok(())
    }

    /// Waits until the initial consumer groups have their positions, then fills the archive.
    async fn prepare(&self) {
        let initial =
            CONSUMERS.iter().filter(|consumer| [ONLINE, Presence::Offline].contains(&consumer.3));
        let started = || {
            let lines = self.history.lines();
            lines.iter().filter(|line| matches!(line.event, Event::Started { .. })).count()
        };
        while started() < initial.clone().count() {
            sleep(SEND_PAUSE).await;
        }
        let mut producer = Producer::new(0, ARCHIVE, Protocol::Grpc, self.nameserver);
        for _ in 0..ARCHIVE_MESSAGES {
            while !producer.send(ARCHIVE_BODY_BYTES, self.history).await {
                sleep(SEND_PAUSE).await;
            }
        }
    }
}
