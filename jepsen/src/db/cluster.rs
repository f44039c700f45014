//! A broker group and its NameServers, each on a separate machine.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use proto::Credentials;

use super::arguments;
use super::disk::Disk;
use super::member::{METRICS, Member};
use crate::client::Rpc;
use crate::net::Switch;

const CLIENT: u16 = 8081;
/// Below the ports that the system gives to outgoing connections (`ip_local_port_range`): one of them
/// would keep a replica from starting until a minute after it was closed.
const RAFT: u16 = 20911;
/// Of the first replicas each is on a machine of its own, at the same port.
const FOUNDERS_MAX: u8 = 9;
const NAMESRV: u16 = 9876;
/// The first NameServer's machine.
const NAMESERVERS: u8 = 101;
/// The broker group.
const BROKER: &str = "broker-a";
/// Size of a node's disk where it has one of its own.
const DISK_MIB: u64 = 768;
/// The access key and secret key of the super user, where access is controlled.
const ADMIN: (&str, &str) = ("admin", "the-first-user");

/// What to build.
#[derive(Debug, Clone)]
pub struct Layout {
    pub nodes: u8,
    pub nameservers: u8,
    /// Where `broker` and `namesrv` are.
    pub programs: PathBuf,
    /// Everything that is not an artefact: disks, the secret.
    pub scratch: PathBuf,
    /// Where logs go.
    pub logs: PathBuf,
    /// Whether nodes have file systems of their own.
    pub own_disks: bool,
    /// Whether disks can lose any part of what was not synced.
    pub torn_disks: bool,
    /// Keys of the configuration of brokers. `auth.mode` goes to NameServers too, and makes clients
    /// sign as the super user.
    pub settings: Vec<(String, String)>,
    /// Put before each broker, behind what brings it to its machine.
    pub environment: Vec<Vec<String>>,
}

/// The cluster under test.
#[derive(Debug)]
pub struct Cluster {
    pub switch: Switch,
    pub nodes: Vec<Member>,
    pub nameservers: Vec<Member>,
    /// What the nodes were made by, for those that come later.
    recipe: Recipe,
    /// The highest id that was ever given away.
    last_id: AtomicU64,
    /// The highest id that listens at the original Raft port.
    last_in_place: AtomicU64,
    credentials: Option<Credentials>,
}

/// What all brokers are started with.
#[derive(Debug, Clone)]
struct Recipe {
    broker_name: &'static str,
    secret: PathBuf,
    /// The value of `--raft-peers`.
    peers: String,
    nameservers: Vec<SocketAddr>,
    settings: Vec<(String, String)>,
}

impl Cluster {
    /// Gives every process its machine and its disk. Nothing runs yet.
    pub fn build(layout: &Layout, switch: Switch) -> Result<Self> {
        // Within this run: a disk that is taken away must not stay in the view of a broker.
        crate::net::run("mount", "--make-rshared /")?;
        fs::create_dir_all(&layout.logs)?;
        let secret = arguments::write_secret(&layout.scratch)?;
        let mut settings = layout.settings.clone();
        let mode = settings.iter().rfind(|(key, _)| key == "auth.mode");
        let mut auth: Vec<_> = mode.cloned().into_iter().collect();
        if !auth.is_empty() {
            let user = layout.scratch.join("admin.yml");
            fs::write(&user, format!("accessKey: {}\nsecretKey: {}\n", ADMIN.0, ADMIN.1))?;
            auth.push(("auth.secret_file".into(), secret.display().to_string()));
            settings.extend(auth.last().cloned());
            settings.push(("auth.initial_user_file".into(), user.display().to_string()));
        }
        let nameservers: Vec<Member> = (0..layout.nameservers)
            .map(|nth| {
                let machine = NAMESERVERS + nth;
                switch.plug_in(machine)?;
                nameserver(layout, switch, machine, nth + 1, &auth)
            })
            .collect::<Result<_>>()?;
        let recipe = Recipe {
            broker_name: BROKER,
            secret,
            peers: peers(switch, 1..=layout.nodes),
            nameservers: nameservers.iter().map(|nameserver| nameserver.client).collect(),
            settings,
        };
        let mut nodes = Vec::new();
        for id in 1..=layout.nodes {
            switch.plug_in(id)?;
            let node = broker(layout, switch, id, &recipe)?;
            let mut prefix = switch.on(id);
            prefix.extend(node.disk()?.boot.on());
            prefix.extend(layout.environment.get(usize::from(id) - 1).cloned().unwrap_or_default());
            node.set_prefix(prefix);
            nodes.push(node);
        }
        let last_id = AtomicU64::new(FOUNDERS_MAX.into());
        let credentials = (!auth.is_empty()).then(|| Credentials::new(ADMIN.0, ADMIN.1));
        let last_in_place = AtomicU64::new(FOUNDERS_MAX.into());
        Ok(Self { switch, nodes, nameservers, recipe, last_id, last_in_place, credentials })
    }

    /// The only replica of a second broker group, on the next machine. The caller starts it.
    #[cfg(feature = "suite")]
    pub(crate) fn second_group(
        &self,
        layout: &Layout,
        broker_name: &'static str,
    ) -> Result<Member> {
        let id = layout.nodes + 1;
        self.switch.plug_in(id)?;
        let recipe =
            Recipe { broker_name, peers: peers(self.switch, id..=id), ..self.recipe.clone() };
        let node = broker(layout, self.switch, id, &recipe)?;
        node.set_prefix(self.switch.on(id));
        Ok(node)
    }

    /// What was on the disk of a node is gone, and a new replica is to come in its place: with an id
    /// that nobody ever had, and by asking to be taken in. Returns that id; nothing is started.
    pub fn renew(&self, place: usize) -> Result<u64> {
        let node = &self.nodes[place];
        node.disk()?.wipe()?;
        let id = self.last_id.fetch_add(1, Ordering::SeqCst) + 1;
        // A port of its own: nobody takes it for the one that was there before.
        let raft = (node.address, self.raft_port(id)?).into();
        let others = self.nodes.iter().filter(|other| other.id() != node.id());
        let members = others.map(|other| Ok((other.address, self.raft_port(other.id())?).into()));
        let join = arguments::join(&members.collect::<Result<Vec<_>>>()?, raft);
        let arguments = self.recipe.arguments(id, node.client, &node.disk()?.data(), join);
        node.become_another(id, arguments);
        Ok(id)
    }

    /// Each node from [`Self::renew`] has a port of its own.
    fn raft_port(&self, id: u64) -> Result<u16> {
        let later = id.saturating_sub(self.last_in_place.load(Ordering::SeqCst));
        Ok(RAFT + u16::try_from(later).context("too many replicas for one run")?)
    }

    /// Whether brokers have `raft.auto_replace`, and their `--raft-peers` are still valid.
    #[cfg(feature = "suite")]
    pub(crate) fn replaces_in_place(&self) -> bool {
        let setting = self.recipe.settings.iter().rfind(|(key, _)| key == "raft.auto_replace");
        setting.is_some_and(|(_, value)| value == "true")
            && self.last_id.load(Ordering::SeqCst) == self.last_in_place.load(Ordering::SeqCst)
    }

    /// Records the id under which a node has replaced itself.
    #[cfg(feature = "suite")]
    pub(crate) fn replaced_in_place(&self, place: usize, id: u64) {
        self.last_id.fetch_max(id, Ordering::SeqCst);
        self.last_in_place.fetch_max(id, Ordering::SeqCst);
        self.nodes[place].set_id(id);
    }

    /// The machine of a node.
    #[must_use]
    pub fn machine(&self, node: usize) -> u8 {
        self.switch.machine(self.nodes[node].address)
    }

    /// Starts everything.
    pub fn start(&self) {
        self.nameservers.iter().chain(&self.nodes).for_each(Member::start);
    }

    /// Everything that runs.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.nodes.iter().chain(&self.nameservers)
    }

    /// Where clients may connect, as the client `id`: brokers first.
    #[must_use]
    pub fn points(&self, id: &str) -> Vec<(String, Rpc)> {
        let rpc =
            |member: &Member| Rpc::with_id(member.client, id).signing(self.credentials.clone());
        self.members().map(|member| (member.name.clone(), rpc(member))).collect()
    }

    /// A new client of one node.
    #[must_use]
    pub fn rpc(&self, node: &Member) -> Rpc {
        Rpc::new(node.client).signing(self.credentials.clone())
    }

    /// The name of the broker group.
    #[must_use]
    pub fn broker_name(&self) -> &'static str {
        BROKER
    }

    /// The place of the node with this id.
    #[must_use]
    pub fn place(&self, id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.id() == id)
    }
}

fn program(layout: &Layout, name: &str) -> Result<PathBuf> {
    let path = layout.programs.join(name);
    ensure!(path.exists(), "{} does not exist; name its directory with --bin", path.display());
    Ok(path)
}

fn nameserver(
    layout: &Layout,
    switch: Switch,
    machine: u8,
    nth: u8,
    settings: &[(String, String)],
) -> Result<Member> {
    let address = switch.address(machine);
    let client = SocketAddr::from((address, NAMESRV));
    let name = format!("ns{nth}");
    let mut arguments = arguments::nameserver(client, (address, METRICS).into());
    arguments.extend(arguments::settings(settings));
    let log = layout.logs.join(format!("{name}.log"));
    let program = program(layout, "namesrv")?;
    let member = Member::new((name, 0), client, None, &program, arguments, log);
    member.set_prefix(switch.on(machine));
    Ok(member)
}

/// The `--raft-peers` of a group with these node ids, each on the machine of that number.
fn peers(switch: Switch, ids: RangeInclusive<u8>) -> String {
    arguments::peers(ids.map(|id| (id.into(), (switch.address(id), RAFT).into())))
}

fn broker(layout: &Layout, switch: Switch, id: u8, recipe: &Recipe) -> Result<Member> {
    let client = SocketAddr::from((switch.address(id), CLIENT));
    let name = format!("n{id}");
    let disk = match layout.own_disks {
        true => Disk::image(&layout.scratch, &name, DISK_MIB),
        false => Disk::directory(layout.scratch.join(&name)),
    };
    let disk = match layout.torn_disks {
        true => disk.and_then(Disk::with_torn_writes),
        false => disk,
    };
    let disk = disk.with_context(|| format!("the disk of {name}"))?;
    let bootstrap = arguments::bootstrap(&recipe.peers);
    let arguments = recipe.arguments(id.into(), client, &disk.data(), bootstrap);
    let log = layout.logs.join(format!("{name}.log"));
    let program = program(layout, "broker")?;
    let identity = (name, u64::from(id));
    Ok(Member::new(identity, client, Some(disk), &program, arguments, log))
}

impl Recipe {
    /// The command line of node `id`; `membership` makes it bootstrap or join the group.
    fn arguments(
        &self,
        id: u64,
        client: SocketAddr,
        data: &Path,
        membership: Vec<OsString>,
    ) -> Vec<OsString> {
        [
            arguments::replica(id, client, (client.ip(), METRICS).into(), data),
            arguments::group(self.broker_name, &self.nameservers),
            membership,
            vec!["--raft-secret-file".into(), self.secret.clone().into()],
            arguments::settings(&self.settings),
        ]
        .concat()
    }
}
