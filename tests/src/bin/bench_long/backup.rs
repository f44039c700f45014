//! The cost of a continuous backup: the send rate, the leader's memory, and the time to restore.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tests::object_store::{ADDRESS, ObjectStore, WITH_KEYS};
use tests::process::run_to_end;
use tests::scratch::Scratch;
use tests::{Cluster, Producer, binaries, eventually};

use crate::Plan;
use crate::load;
use crate::restart::ms;
use crate::table::Table;

/// The variants alternate, because the machine's speed varies.
const ROUNDS: usize = 5;
const LEAST: f64 = 0.9;
const FIRST_ACK: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let url = format!("s3://backups/mq?endpoint=http://{ADDRESS}");
    rates(plan, &url, table).await?;
    let mut store = ObjectStore::minio(None).await;
    let cluster = start(&url, &[]).await;
    memory(plan, &cluster, &mut store, table).await?;
    restore(&cluster, &url, table).await?;
    cluster.finish().await;
    Ok(())
}

async fn start(url: &str, variables: &[&str]) -> Cluster {
    let cluster = Cluster::of(3).set("backup.url", url).lay_out().await;
    cluster.nameservers[0].start();
    for node in &cluster.nodes {
        node.process()
            .set_prefix(WITH_KEYS.iter().chain(variables).map(ToString::to_string).collect());
        node.start();
    }
    cluster.leader().await;
    cluster.topic("orders", 8).await;
    cluster
}

async fn rates(plan: Plan, url: &str, table: &mut Table) -> Result<()> {
    let duration = plan.duration();
    let load = ["produce", "--topic", "orders", "--duration", &duration];
    let names = ["no backup", "a directory", "MinIO", "MinIO, unsigned payloads"];
    let mut rates = names.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        let dir = Scratch::new();
        let file = format!("file://{}", dir.path().display());
        let variants =
            [("", &[][..]), (&file, &[]), (url, &[]), (url, &["AWS_UNSIGNED_PAYLOAD=true"])];
        for ((url, variables), rates) in variants.into_iter().zip(&mut rates) {
            let _store = ObjectStore::minio(None).await;
            let cluster = start(url, variables).await;
            rates.push(load::figure(&cluster, &load).await?.per_second);
            // A backup that does not keep up would look cheap.
            ensure!(url.is_empty() || age(&cluster).await? < 5.0, "the backup fell behind");
            cluster.finish().await;
        }
    }
    let medians = rates.map(|mut rates| {
        rates.sort_by(f64::total_cmp);
        rates[ROUNDS / 2]
    });
    for (name, rate) in names.into_iter().zip(medians).skip(1) {
        let ratio = rate / medians[0];
        let measured = format!("{rate:.0} messages/s over {:.0}: {ratio:.2}x", medians[0]);
        table.check(
            format!("sends with a backup to {name}"),
            measured,
            format!("at least {LEAST}x"),
            ratio >= LEAST,
        );
    }
    Ok(())
}

async fn age(cluster: &Cluster) -> Result<f64> {
    cluster.leader().await.0.metric("raftmq_backup_age_seconds").await
}

async fn memory(
    plan: Plan,
    cluster: &Cluster,
    store: &mut ObjectStore,
    table: &mut Table,
) -> Result<()> {
    for (steps, state) in (1..).zip(["up", "up", "hung", "hung"]) {
        if state == "hung" {
            store.process.pause();
        }
        load::fill(cluster, "orders", steps * plan.size.of(1 << 30, 16 << 20)).await?;
        let leader = cluster.leader().await.0;
        let follower = cluster.followers().await.remove(0);
        let label = format!(
            "peak memory with {} MiB of log, the store {state}",
            load::log_end(&leader).await? >> 20
        );
        let [leader, follower] = [leader.peak_memory()? >> 20, follower.peak_memory()? >> 20];
        table.note(label, format!("leader {leader} MiB, follower {follower} MiB"));
    }
    store.process.resume();
    let resumed = Instant::now();
    eventually("the backup catches up", TIMEOUT, async || match age(cluster).await {
        Ok(age) if age < resumed.elapsed().as_secs_f64() => Ok(()),
        age => Err(format!("{age:?}")),
    })
    .await;
    let peak = cluster.leader().await.0.peak_memory()? >> 20;
    table.note(
        "catching up after the outage",
        format!("{}; leader {peak} MiB", ms(resumed.elapsed())),
    );
    Ok(())
}

async fn restore(cluster: &Cluster, url: &str, table: &mut Table) -> Result<()> {
    cluster.groups[0].kill();
    let broker = binaries::program("broker").display().to_string();
    let mut took = Duration::ZERO;
    for node in &cluster.nodes {
        node.wipe();
        let id = node.id.to_string();
        let dir = node.directory().display().to_string();
        let command = [&broker, "restore", "--from", url, "--broker-name", "broker-a"];
        let replica = ["--node-id", &id, "--data-dir", &dir, "--raft-peers", cluster.peers()];
        let words = [&WITH_KEYS[1..], &command, &replica].concat();
        let began = Instant::now();
        let (status, output) =
            run_to_end("env".as_ref(), &words, cluster.scratch.path(), TIMEOUT).await;
        ensure!(status.success(), "{output}");
        took = began.elapsed();
    }
    table.note("restoring and replaying that log on one replica", ms(took));
    let producer = Producer::new(&[cluster.nameservers[0].address], "orders", &cluster.ledger);
    let started = Instant::now();
    cluster.groups[0].start();
    ensure!(producer.send(1, 1).await == 1, "the restored group takes no message");
    let took = started.elapsed();
    table.check(
        "a restored group, from its start to the first ack",
        ms(took),
        ms(FIRST_ACK),
        took <= FIRST_ACK,
    );
    Ok(())
}
