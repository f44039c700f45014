//! Benchmarks a broker's start time and memory with many object records: `tier_records DIR COUNT`.
//!
//! It writes the records into the state of a stopped broker, as `docs/protocol/keys.md` describes
//! them. The objects do not exist. `MQTEST_BIN_DIR` names the directory of `broker` and `mqadmin`.
#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "prints its results")]

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use broker_state::store::{Batch, Durable, Family, Kv, Rocks, RocksConfig};
use prost::encoding::{fixed32, fixed64, uint64};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

const QUEUES: u8 = 8;
/// Messages of a queue in an object, and the object's size.
const MESSAGES: u64 = 1250;
const OBJECT_BYTES: u64 = 10 << 20;
const RUNS: usize = 5;
/// Time for the background tasks to run before memory is read.
const SETTLE: Duration = Duration::from_secs(2);
const START_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().collect();
    std::fs::create_dir_all(&args[1]).unwrap();
    let dir = tempfile::tempdir_in(&args[1]).unwrap();
    let count = args[2].parse().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let setup = Setup { dir: dir.path(), address: listener.local_addr().unwrap().to_string() };
    drop(listener);
    let before = setup.measure(0).await;
    write_records(&dir.path().join("data/state"), count);
    let after = setup.measure(count).await;
    for (index, name) in ["start time, ms", "resident memory, MiB"].into_iter().enumerate() {
        let before = before[index];
        let after = after[index];
        println!(
            "{name}: {after:.0} with {count} object records, {before:.0} without; ratio {:.2}",
            after / before
        );
    }
}

struct Setup<'a> {
    dir: &'a Path,
    address: String,
}

/// Stops gracefully when dropped.
struct Broker(Child);

impl Drop for Broker {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
        self.0.wait().unwrap();
    }
}

fn binary(name: &str) -> Command {
    Command::new(PathBuf::from(std::env::var("MQTEST_BIN_DIR").unwrap()).join(name))
}

impl Setup<'_> {
    /// The medians of the time until a command is committed, and of the memory.
    async fn measure(&self, records: u64) -> [f64; 2] {
        let mut samples = [Vec::new(), Vec::new()];
        for _ in 0..RUNS {
            let began = Instant::now();
            let broker = self.start();
            while std::net::TcpStream::connect(&self.address).is_err()
                || self.mqadmin(&["updateTopic", "-t", "history"]).is_none()
            {
                assert!(began.elapsed() < START_TIMEOUT, "the broker did not start");
                sleep(Duration::from_millis(2)).await;
            }
            samples[0].push(began.elapsed().as_secs_f64() * 1000.0);
            let status = self.mqadmin(&["tierStatus", "--json"]).unwrap();
            assert!(
                status.contains(&(records * MESSAGES * u64::from(QUEUES)).to_string()),
                "{status}"
            );
            sleep(SETTLE).await;
            let status =
                std::fs::read_to_string(format!("/proc/{}/status", broker.0.id())).unwrap();
            let kib =
                status.split_whitespace().skip_while(|word| *word != "VmRSS:").nth(1).unwrap();
            samples[1].push(kib.parse::<f64>().unwrap() / 1024.0);
        }
        samples.map(|mut all| *all.select_nth_unstable_by(RUNS / 2, f64::total_cmp).1)
    }

    fn start(&self) -> Broker {
        let url = format!("tier.url=file://{}/objects", self.dir.display());
        let mut command = binary("broker");
        command.args(["--dev", "--listen", &self.address, "--set", &url]);
        command
            .args(["--set", "log.retention_time=10years", "--data-dir"])
            .arg(self.dir.join("data"));
        Broker(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    fn mqadmin(&self, args: &[&str]) -> Option<String> {
        let output = binary("mqadmin").args(args).args(["-n", &self.address]).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    }
}

/// Gives the last topic `count` offloaded objects, one for each past second.
fn write_records(state: &Path, count: u64) {
    let kv = Rocks::open(&RocksConfig::new(state)).unwrap();
    let mut batch = Batch::default();
    let mut topic = Vec::new();
    let mut visit = |key: &[u8], _: &[u8]| {
        topic = key[1..].to_vec();
        Ok(ControlFlow::Continue(()))
    };
    kv.scan(Family::State, &[0x02], &[0x03], &mut visit).unwrap();
    let key = |prefix: u8, rest: &[u8]| [&[prefix], &topic[..], rest].concat();
    let epoch = proto::clock::wall_now().0 - count * 1000;
    let mut value = Vec::new();
    for number in 0..count {
        value.clear();
        let time = epoch + number * 1000;
        fixed64::encode(1, &1, &mut value);
        fixed64::encode(3, &rand::random(), &mut value);
        fixed32::encode(6, &rand::random(), &mut value);
        for (tag, field) in [
            (2, 1),
            (4, OBJECT_BYTES),
            (5, 2000),
            (7, time),
            (8, time + 999),
            (9, OBJECT_BYTES),
            (10, number * OBJECT_BYTES),
            (13, number),
        ] {
            uint64::encode(tag, &field, &mut value);
        }
        uint64::encode_packed(11, &[number * MESSAGES; QUEUES as usize], &mut value);
        uint64::encode_packed(12, &[MESSAGES; QUEUES as usize], &mut value);
        batch.put(Family::State, &key(0x63, &number.to_be_bytes()), &value);
        if batch.size() > 1 << 20 {
            kv.write(&std::mem::take(&mut batch)).unwrap();
        }
    }
    value.clear();
    for (tag, field) in
        [(3, count), (4, count), (7, count * OBJECT_BYTES), (8, count * OBJECT_BYTES)]
    {
        uint64::encode(tag, &field, &mut value);
    }
    for tag in [5, 6] {
        uint64::encode_packed(tag, &[count * MESSAGES; QUEUES as usize], &mut value);
    }
    batch.put(Family::State, &key(0x61, &[]), &value);
    let mut header = kv.get(Family::State, &[0x60]).unwrap().unwrap();
    uint64::encode(5, &count, &mut header);
    batch.put(Family::State, &[0x60], &header);
    for queue in 0..u32::from(QUEUES) {
        let head = [0, count * MESSAGES, 0].map(u64::to_be_bytes).concat();
        batch.put(Family::State, &key(0x04, &queue.to_be_bytes()), &head);
    }
    kv.write(&batch).unwrap();
    kv.flush(Durable::Now).unwrap();
    drop(kv);
    let files =
        std::fs::read_dir(state).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len());
    println!("state on disk: {} MiB", files.sum::<u64>() >> 20);
}
