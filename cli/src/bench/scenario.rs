//! The steps of each `mqbench` command.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use proto::v2;
use tokio::time;

use super::{
    bit_set::BitSet,
    ceiling::{Ceiling, CeilingArgs},
    cluster::{self, ClusterInfo},
    connection::Client,
    consume::{ConsumeArgs, Consumers},
    disk,
    hop::HopArgs,
    load::LoadArgs,
    measurement::{Measurement, Results},
    produce::{self, ProduceStats},
    progress::Progress,
    round_trip::{self, RoundTripArgs},
    template::Run,
};
use crate::{connect::Connector, output::Report};

/// How long a new topic may take to appear in the routes.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);

/// A cluster that is ready for load.
struct Target {
    address: String,
    clients: Vec<Client>,
    queues: Vec<v2::MessageQueue>,
    cluster: ClusterInfo,
    run: Run,
}

impl Target {
    async fn prepare(connector: &Connector, load: &LoadArgs) -> Result<Self> {
        load.check()?;
        let run = Run::new();
        let (mut clients, address) =
            Client::open(connector, &load.endpoint, load.connections, run, load.timeout).await?;
        if load.streamed {
            for client in &mut clients {
                client.open_produce_stream().await?;
            }
        }
        let queues = match load.create_topic {
            None => clients[0].route(&load.topic).await?,
            Some(queues) => {
                cluster::ensure_topic(connector, &address, &load.topic, queues.get()).await?;
                wait_for_route(&clients[0], load).await?
            }
        };
        let cluster = ClusterInfo::gather(connector, &address, load).await;
        Ok(Self { address, clients, queues, cluster, run })
    }

    async fn produce(&self, load: &LoadArgs, progress: &Progress) -> Result<ProduceStats> {
        let window = produce::window(load);
        let produced =
            produce::run(load, &self.clients, &self.queues, self.run, window, None, progress)
                .await?;
        if produced.sends.messages == 0 {
            bail!("{} accepted no message: {:?}", self.address, produced.sends.failures);
        }
        Ok(produced)
    }

    fn measurement(&self, what: &str, load: &LoadArgs, produced: &ProduceStats) -> Measurement {
        let what = if load.streamed { format!("streamed {what}") } else { what.to_owned() };
        Measurement::of_sends(&what, &self.address, &self.cluster, load, produced)
    }
}

async fn wait_for_route(client: &Client, load: &LoadArgs) -> Result<Vec<v2::MessageQueue>> {
    let deadline = Instant::now() + ROUTE_TIMEOUT;
    loop {
        match client.route(&load.topic).await {
            Ok(queues) => return Ok(queues),
            Err(error) if Instant::now() > deadline => {
                return Err(error.context("the new topic does not appear in the routes"));
            }
            Err(_) => time::sleep(POLL).await,
        }
    }
}

pub(super) async fn produce(
    connector: &Connector,
    load: &LoadArgs,
    ceiling: &CeilingArgs,
    as_json: bool,
) -> Result<Report> {
    let target = Target::prepare(connector, load).await?;
    let progress = Progress::new(as_json);
    let mut results = Results::new(disk::measure(&load.disk).await?);
    let produced = target.produce(load, &progress).await?;
    let measurement = target.measurement("send", load, &produced);
    results.push(measurement.clone());
    if let Some(ceiling) = Ceiling::find(ceiling).await? {
        let load =
            LoadArgs { endpoint: ceiling.address.clone(), create_topic: None, ..load.clone() };
        let echo = Target {
            cluster: ClusterInfo::for_echo(),
            ..Target::prepare(&connector.plaintext(), &load).await?
        };
        let highest = echo.produce(&load, &progress).await?;
        let highest = echo.measurement("send to an echo", &load, &highest);
        results.push(highest.clone());
        results.ratio(
            "messages a second, of an echo's",
            measurement.per_second(),
            highest.per_second(),
        );
    }
    Ok(results.into_report())
}

pub(super) async fn consume(
    connector: &Connector,
    load: &LoadArgs,
    args: &ConsumeArgs,
    as_json: bool,
) -> Result<Report> {
    args.check()?;
    let target = Target::prepare(connector, load).await?;
    let mut results = Results::new(disk::measure(&load.disk).await?);
    for client in &target.clients {
        client.subscribe(&args.group, &load.topic).await?;
    }
    let window = produce::window(load);
    let consumers = Consumers::start(
        args,
        &load.topic,
        &target.clients,
        target.queues.clone(),
        target.run,
        window,
    );
    let mut clock = tokio::task::JoinSet::new();
    clock.spawn(time::sleep_until(window.to.into()));
    let received = || consumers.received();
    Progress::new(as_json).watch("receiving", window, received, &mut clock).await?;
    let consumed = consumers.stop().await?;
    if consumed.receives.messages == 0 {
        bail!(
            "group {} received no message of topic {}: send some with `mqbench produce`, or use \
             another --group; failures: {:?}",
            args.group,
            load.topic,
            consumed.receives.failures
        );
    }
    Measurement::of_consumption(&target.address, &target.cluster, load, args, &consumed)
        .into_iter()
        .for_each(|measurement| results.push(measurement));
    Ok(results.into_report())
}

pub(super) async fn both(
    connector: &Connector,
    load: &LoadArgs,
    args: &ConsumeArgs,
    as_json: bool,
) -> Result<Report> {
    args.check()?;
    let target = Target::prepare(connector, load).await?;
    let (receiving, _) =
        Client::open(connector, &target.address, load.connections, target.run, load.timeout)
            .await?;
    let mut results = Results::new(disk::measure(&load.disk).await?);
    for client in &receiving {
        client.subscribe(&args.group, &load.topic).await?;
    }
    let window = produce::window(load);
    let queues = target.queues.clone();
    let consumers = Consumers::start(args, &load.topic, &receiving, queues, target.run, window);
    let stored = Arc::new(Mutex::new(BitSet::default()));
    let bit_set = Some(Arc::clone(&stored));
    let progress = Progress::new(as_json);
    let produced =
        produce::run(load, &target.clients, &target.queues, target.run, window, bit_set, &progress)
            .await?;

    let stored = stored.lock().clone();
    let ended = Instant::now();
    while consumers.missing(&stored) > 0 && ended.elapsed() < args.drain {
        time::sleep(POLL).await;
    }
    let missing = consumers.missing(&stored);
    let drained = ended.elapsed();
    let consumed = consumers.stop().await?;

    let seconds = produced.sends.seconds;
    results.push(target.measurement("send", load, &produced));
    Measurement::of_consumption(&target.address, &target.cluster, load, args, &consumed)
        .into_iter()
        .for_each(|measurement| results.push(measurement));
    if let Some(end_to_end) = consumed.send_to_receive {
        let address = &target.address;
        let cluster = &target.cluster;
        let mut end_to_end =
            Measurement::of_latency("send to receive", address, cluster, load, end_to_end, seconds);
        end_to_end.in_flight = load.in_flight;
        end_to_end.batch = load.batch;
        results.push(end_to_end);
    }
    results.note(format!(
        "{} messages acknowledged, {missing} of them not received, {} received twice; the last \
         arrived {} ms after sending ended",
        stored.count(),
        consumed.duplicates,
        drained.as_millis()
    ));
    let report = results.into_report();
    if stored.count() == 0 {
        bail!("no message was acknowledged\n{}", report.text());
    }
    if missing > 0 {
        bail!(
            "{missing} of {} acknowledged messages did not arrive within {} s (a message whose \
             delivery got lost comes again after --invisible {} s)\n{}",
            stored.count(),
            args.drain.as_secs(),
            args.invisible.as_secs(),
            report.text()
        );
    }
    Ok(report)
}

pub(super) async fn send_to_receive(
    connector: &Connector,
    load: &LoadArgs,
    args: &RoundTripArgs,
) -> Result<Report> {
    args.consume.check()?;
    let load = &load.clone().one_at_a_time();
    let target = Target::prepare(connector, load).await?;
    // The long polls get their own connection.
    let (waiting, _) =
        Client::open(connector, &target.address, 1, target.run, load.timeout).await?;
    let mut results = Results::new(disk::measure(&load.disk).await?);
    let began = Instant::now();
    let trips =
        round_trip::run(load, args, &target.clients[0], &waiting[0], &target.queues, target.run)
            .await?;
    let seconds = began.elapsed().as_secs_f64();
    let address = &target.address;
    let cluster = &target.cluster;
    results.push(Measurement::of_latency("send", address, cluster, load, trips.send, seconds));
    let end_to_end = trips.send_to_receive;
    results.push(Measurement::of_latency(
        "send to receive",
        address,
        cluster,
        load,
        end_to_end,
        seconds,
    ));
    Ok(results.into_report())
}

pub(super) async fn hop(
    connector: &Connector,
    load: &LoadArgs,
    args: &HopArgs,
    as_json: bool,
) -> Result<Report> {
    let (leader, other) = args.find(connector, &load.endpoint).await?;
    let progress = Progress::new(as_json);
    let mut results = Results::new(disk::measure(&load.disk).await?);
    let mut measured = Vec::new();
    for (what, address) in [("send to the leader", leader), ("send to another node", other)] {
        let load = LoadArgs { endpoint: address, ..load.clone() };
        let target = Target::prepare(connector, &load).await.context(what)?;
        let produced = target.produce(&load, &progress).await.context(what)?;
        let measurement = target.measurement(what, &load, &produced);
        results.push(measurement.clone());
        measured.push(measurement);
    }
    let [direct, forwarded] = measured.as_slice() else { unreachable!("two were measured") };
    let what = "messages a second, forwarded over direct";
    results.ratio(what, forwarded.per_second(), direct.per_second());
    if let (Some(direct), Some(forwarded)) = (direct.p50_ms(), forwarded.p50_ms()) {
        results.ratio("p50, forwarded over direct", forwarded, direct);
        results.note(format!("the hop adds {:.2} ms at p50", forwarded - direct));
    }
    Ok(results.into_report())
}
