//! A real broker whose steps are counted: those of its services, and apart from them those of each
//! background task. Consensus and applying are not counted.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use broker_steps::{Cost, Meter};
use gateway_core::http_endpoints::HttpEndpoints as _;
use gateway_core::{Directory as _, LogLevel};
use proto::admin::admin_client::AdminClient;
use raft::{Role, Runtimes};
use tempfile::TempDir;
use tests::address::Host;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tonic::transport::{Channel, Endpoint};

use super::{Costs, Measured};
use crate::machine::Command;
use crate::machine::base::level::{LEVEL, RaiseLevel};
use crate::node::server::Server;
use crate::operations::Broker;
use crate::replica::task::{INTERCEPTOR, Task};
use crate::settings::{Args, EffectiveConfig};

pub(super) const TIMEOUT: Duration = Duration::from_mins(2);
/// The leader starts this one last.
const LAST_TASK: &str = "offloaded dead letters";
const ROUTES_TASK: &str = "routes";

pub(super) struct MeteredBroker {
    server: Server,
    channel: Channel,
    /// Counts the threads of `services`.
    meter: Arc<Meter>,
    services: Runtime,
    consensus: Runtime,
    /// The tasks that the broker has tried to spawn.
    intercepted: mpsc::Receiver<Task>,
    /// Those that have not been started yet.
    listings: Vec<Task>,
    tasks: Vec<MeteredTask>,
    _dir: TempDir,
}

impl MeteredBroker {
    /// Starts a leader at the highest feature level, without its background tasks.
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let meter = Meter::new();
        let (interceptor, intercepted) = mpsc::channel();

        let threads_meter = Arc::clone(&meter);
        let mut services = Builder::new_multi_thread();
        services.worker_threads(1).enable_all().on_thread_start(move || {
            threads_meter.attach();
            INTERCEPTOR.with(|sender| sender.set(interceptor.clone())).unwrap();
        });
        let services = services.build().unwrap();
        let consensus = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();

        let runtimes = Runtimes::new(consensus.handle().clone(), consensus.handle().clone());
        let starting = Server::start(runtimes, config(dir.path()), LogLevel::default());
        let server = services.spawn(starting).await.unwrap().unwrap();

        let broker = server.broker();
        let mut role = broker.role();
        tokio::time::timeout(TIMEOUT, role.wait_for(Role::is_leader)).await.unwrap().unwrap();
        let raise = Command::RaiseLevel(RaiseLevel { level: LEVEL });
        broker.replica.propose(&raise, Instant::now() + TIMEOUT).await.unwrap();

        let endpoint = Endpoint::from_shared(format!("http://{}", server.client_addr())).unwrap();
        let channel = endpoint.connect_lazy();
        Self {
            server,
            channel,
            meter,
            services,
            consensus,
            intercepted,
            listings: Vec::new(),
            tasks: Vec::new(),
            _dir: dir,
        }
    }

    pub(super) fn operations(&self) -> &Broker {
        self.server.broker()
    }

    /// Starts the background tasks that calls need, and waits for the route of a topic. The other
    /// listings would take the CPU from the calls.
    pub(super) async fn start_tasks(&mut self, topic: &str) {
        let mut tasks = Vec::<Task>::new();
        while tasks.iter().all(|task| task.name != LAST_TASK) {
            tasks.push(self.intercepted.recv_timeout(TIMEOUT).unwrap());
        }
        // The replica's tasks race with the leader's, but were all spawned when it had started.
        tasks.extend(self.intercepted.try_iter());

        for task in tasks {
            if task.lists_all && task.name != ROUTES_TASK {
                self.listings.push(task);
            } else {
                self.tasks.push(MeteredTask::start(task));
            }
        }

        let directory = &self.server.node.directory;
        let topic = topic.parse().unwrap();
        let broker = self.server.broker();
        tests::eventually("the route is published and the tier is open", TIMEOUT, async || {
            directory.topic(&topic).ok_or("no route")?;
            broker.view.read(|state| state.tier.header.directory).ok_or("no tier")?;
            Ok(())
        })
        .await;
    }

    /// Starts the remaining background tasks.
    pub(super) fn start_listings(&mut self) {
        self.tasks.extend(self.listings.drain(..).map(MeteredTask::start));
    }

    pub(super) fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(super) async fn scrape(&self) {
        let endpoints = Arc::clone(&self.server.node.endpoints);
        self.services.spawn_blocking(move || endpoints.metrics()).await.unwrap();
    }

    /// Returns the result of `call`, and the cost of the broker's services meanwhile.
    pub(super) async fn measure<T>(&self, call: impl Future<Output = T>) -> (T, Cost) {
        self.meter.take();
        let result = Box::pin(call).await;
        (result, self.meter.take())
    }

    /// The most expensive round of each task so far.
    pub(super) fn task_costs(&self) -> Costs {
        let mut costs = BTreeMap::new();
        for task in &self.tasks {
            let cost = *task.worst_round.lock().unwrap();
            costs.insert(
                task.name.to_owned(),
                Measured { lists_all: task.lists_all, cost, most_steps: cost.steps },
            );
        }
        costs
    }

    pub(super) async fn stop(self) {
        for task in self.tasks {
            drop(task.stop);
            task.thread.join().unwrap();
        }

        self.services.spawn(self.server.stop()).await.unwrap();
        self.services.shutdown_background();
        self.consensus.shutdown_background();
    }
}

fn config(dir: &Path) -> EffectiveConfig {
    let host = Host::reserve();
    let objects = dir.join("objects");
    std::fs::create_dir(&objects).unwrap();

    let flags = [
        "broker".to_owned(),
        "--dev".to_owned(),
        format!("--data-dir={}", dir.join("data").display()),
        format!("--listen={}", host.free_port()),
        format!("--raft-peers=1={}", host.free_port()),
        format!("--set=tier.url=file://{}", objects.display()),
        "--set=metrics=127.0.0.1:0".to_owned(),
        "--set=console=127.0.0.1:0".to_owned(),
        "--set=remoting.vip=false".to_owned(),
        "--set=log.segment_size=32MiB".to_owned(),
        "--set=shutdown.finish_within=500ms".to_owned(),
    ];
    let args = <Args as clap::Parser>::parse_from(flags);
    EffectiveConfig::load(&args, Vec::new()).unwrap().0
}

/// A background task on threads of its own. A round is its work between two waits.
struct MeteredTask {
    name: &'static str,
    lists_all: bool,
    worst_round: Arc<Mutex<Cost>>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl MeteredTask {
    fn start(task: Task) -> Self {
        let Task { name, lists_all, future } = task;
        let meter = Meter::new();
        let worst_round = Arc::new(Mutex::new(Cost::default()));

        let mut builder = Builder::new_current_thread();
        let blocking_meter = Arc::clone(&meter);
        builder.enable_all().on_thread_start(move || blocking_meter.attach());
        let round_meter = Arc::clone(&meter);
        let worst = Arc::clone(&worst_round);
        builder.on_thread_park(move || {
            let round = round_meter.take();
            let mut worst = worst.lock().unwrap();
            worst.steps = worst.steps.max(round.steps);
            worst.longest_hold = worst.longest_hold.max(round.longest_hold);
        });

        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            meter.attach();
            let runtime = builder.build().unwrap();
            runtime.spawn(future);
            _ = runtime.block_on(stopped);
        });
        Self { name, lists_all, worst_round, stop, thread }
    }
}
