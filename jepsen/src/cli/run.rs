//! `jepsen run`: executes and checks one run.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, anyhow};
use rand::RngExt;
use serde::{Deserialize, Serialize};

use super::check::{check, code};
use crate::db::process::peak_memory;
use crate::exit::{HARNESS, INVALID, UNKNOWN, USAGE};
use crate::nemesis::{Class, missing};
use crate::run::{Keep, Options, RUN_ID, enter, keep_disks, programs, run as record};

/// Added to the exit code of the isolated process, to distinguish a verdict from the exit codes of
/// `unshare` and panics, which include 1.
pub(super) const VERDICT_BASE: u8 = 10;

/// The file for [`Timing`], beside the results.
pub(super) const TIMING: &str = "timing.json";

/// The harness's own time, peak memory and disk use.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Timing {
    /// The time to read the history, check it, and write the report.
    pub judged_ms: u64,
    pub memory_mib: u64,
    pub history_bytes: u64,
}

pub(super) fn run(mut options: Options) -> Result<u8> {
    if let Err(error) = options.workloads().and_then(|_| options.needed()) {
        eprintln!("jepsen: {error:#}");
        return Ok(USAGE);
    }
    let seed = *options.seed.get_or_insert_with(|| rand::rng().random_range(0..1 << 32));
    if let Ok(id) = std::env::var(RUN_ID) {
        return run_isolated(&options, &id, seed).map(|code| VERDICT_BASE + code);
    }
    let programs = programs(options.bin.as_deref())?;
    let mut missing = missing(&options.needed()?, &programs);
    if options.needed()?.contains(&Class::Upgrade) && !options.begins_with_others_than(&programs) {
        missing.push("upgrade needs --prev-bin: a directory with a different broker".into());
    }
    if !missing.is_empty() {
        println!("unknown: this machine cannot inject the requested faults");
        missing.iter().for_each(|why| println!("  {why}"));
        println!("0 passed, 1 failed, 0 skipped");
        return Ok(UNKNOWN);
    }
    let id = format!("{:08x}", rand::rng().random::<u32>());
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    arguments.extend(["--seed".into(), seed.to_string()]);
    // A second `--seed` would be refused.
    if std::env::args().any(|argument| argument == "--seed" || argument.starts_with("--seed=")) {
        arguments.truncate(arguments.len() - 2);
    }
    // The run's parent thread must outlive it: the kernel kills the run when that thread exits.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let code = runtime.block_on(enter(&id, &options.disks, &arguments))?;
    let verdict =
        code.and_then(|code| code.checked_sub(VERDICT_BASE)).filter(|code| *code <= HARNESS);
    if verdict.is_none() {
        println!("0 passed, 1 failed, 0 skipped");
    }
    Ok(verdict.unwrap_or(HARNESS))
}

fn run_isolated(options: &Options, id: &str, seed: u64) -> Result<u8> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command = format!("jepsen {}", shlex::try_join(arguments.iter().map(String::as_str))?);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let mut keep = options.keep;
    let recorded = runtime.block_on(async {
        tokio::select! {
            recorded = record(options, id, &command) => recorded,
            () = async { time_limit_passed(options.time_limit).await; thaw(options, id) } => {
                Err(anyhow!("timed out after {} s; the seed was {seed}", options.time_limit))
            }
            interrupted = interrupted(options, id) => {
                interrupted?;
                keep = Keep::Never;
                Err(anyhow!("interrupted; the seed was {seed}"))
            }
        }
    });
    // Do not wait for clients that are blocked on a dead node.
    runtime.shutdown_background();
    let dir = match recorded {
        Ok(dir) => dir,
        Err(error) => {
            // Only the disks show the nodes' last actions.
            let dir = options.store.join("latest");
            if keep != Keep::Never && dir.join("nodes").exists() {
                pack_disks(options, id, &dir);
            }
            return Err(error);
        }
    };
    let code = check_and_report(&dir)?;
    let keeps = match options.keep {
        Keep::Always => true,
        Keep::Fail => [INVALID, HARNESS].contains(&code),
        Keep::Never => false,
    };
    if keeps {
        pack_disks(options, id, &dir);
    }
    println!("{} passed, {} failed, 0 skipped", u8::from(code == 0), u8::from(code != 0));
    Ok(code)
}

fn pack_disks(options: &Options, id: &str, dir: &Path) {
    match keep_disks(&options.disks, id, dir) {
        Ok(path) => println!("disks: {}", path.display()),
        // The verdict does not depend on the disks.
        Err(error) => eprintln!("jepsen: failed to archive the disks: {error:#}"),
    }
}

/// Completes after the time limit, or never if it is 0.
async fn time_limit_passed(seconds: u64) {
    if seconds == 0 {
        return std::future::pending().await;
    }
    tokio::time::sleep(std::time::Duration::from_secs(seconds)).await;
}

async fn interrupted(options: &Options, id: &str) -> std::io::Result<()> {
    tokio::signal::ctrl_c().await?;
    thaw(options, id);
    Ok(())
}

/// Thaws all disks. A process that writes to a frozen disk cannot be killed, so the run would hang.
fn thaw(options: &Options, id: &str) {
    for node in 1..=options.nodes {
        let disk = crate::run::scratch(&options.disks, id).join(format!("n{node}"));
        // This fails for disks that are not frozen, which is most of them.
        let _ = crate::net::run("fsfreeze", &format!("-u {}", disk.display()));
    }
}

fn check_and_report(dir: &Path) -> Result<u8> {
    let since = Instant::now();
    let results = check(dir, &[], false).with_context(|| dir.display().to_string())?;
    let took = Timing {
        judged_ms: u64::try_from(since.elapsed().as_millis())?,
        memory_mib: peak_memory(std::process::id())? >> 20,
        history_bytes: fs::metadata(dir.join("history.jsonl"))?.len(),
    };
    fs::write(dir.join(TIMING), serde_json::to_string(&took)?)?;
    println!("{results}");
    println!("{}", dir.join("report.html").display());
    Ok(code(&results))
}
