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

/// Put on top of a verdict from inside the name spaces: `unshare` and panics have codes of their own,
/// 1 among them.
pub(super) const TOLD: u8 = 10;

/// What is written beside the results.
pub(super) const TIMING: &str = "timing.json";

/// What the harness itself took.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Timing {
    /// To read the record, judge it, and write the report.
    pub judged_ms: u64,
    /// Of memory, at most.
    pub memory_mib: u64,
    /// Of the disk, for the history.
    pub history_bytes: u64,
}

pub(super) fn run(mut options: Options) -> Result<u8> {
    if let Err(error) = options.workloads().and_then(|_| options.needed()) {
        eprintln!("jepsen: {error:#}");
        return Ok(USAGE);
    }
    let seed = *options.seed.get_or_insert_with(|| rand::rng().random_range(0..1 << 32));
    if let Ok(id) = std::env::var(RUN_ID) {
        return inside(&options, &id, seed).map(|code| TOLD + code);
    }
    let programs = programs(options.bin.as_deref())?;
    let mut missing = missing(&options.needed()?, &programs);
    if options.needed()?.contains(&Class::Upgrade) && !options.begins_with_others_than(&programs) {
        missing
            .push("upgrade needs a directory with another broker to begin with: --prev-bin".into());
    }
    if !missing.is_empty() {
        println!("unknown: this machine cannot make what was asked for");
        missing.iter().for_each(|why| println!("  {why}"));
        println!("0 passed, 1 failed, 0 skipped");
        return Ok(UNKNOWN);
    }
    let id = format!("{:08x}", rand::rng().random::<u32>());
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    arguments.extend(["--seed".into(), seed.to_string()]);
    // The last one counts, and an earlier one would be refused as a second.
    if std::env::args().any(|argument| argument == "--seed" || argument.starts_with("--seed=")) {
        arguments.truncate(arguments.len() - 2);
    }
    // A parent of its own, which stays for as long as the run does: the system ends the run with it.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let code = runtime.block_on(enter(&id, &options.disks, &arguments))?;
    let verdict = code.and_then(|code| code.checked_sub(TOLD)).filter(|code| *code <= HARNESS);
    if verdict.is_none() {
        println!("0 passed, 1 failed, 0 skipped");
    }
    Ok(verdict.unwrap_or(HARNESS))
}

fn inside(options: &Options, id: &str, seed: u64) -> Result<u8> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command = format!("jepsen {}", shlex::try_join(arguments.iter().map(String::as_str))?);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let mut keep = options.keep;
    let recorded = runtime.block_on(async {
        tokio::select! {
            recorded = record(options, id, &command) => recorded,
            () = async { too_long(options.time_limit).await; thaw(options, id) } => {
                Err(anyhow!("not done within {} s; the seed was {seed}", options.time_limit))
            }
            interrupted = interrupted(options, id) => {
                interrupted?;
                keep = Keep::Never;
                Err(anyhow!("interrupted; the seed was {seed}"))
            }
        }
    });
    // Clients that still wait for a node that is gone are not waited for.
    runtime.shutdown_background();
    let dir = match recorded {
        Ok(dir) => dir,
        Err(error) => {
            // What a node did last is on its disk, and nowhere else.
            let dir = options.store.join("latest");
            if keep != Keep::Never && dir.join("nodes").exists() {
                pack_disks(options, id, &dir);
            }
            return Err(error);
        }
    };
    let code = judge(&dir)?;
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
        // What is known of the run stands without them.
        Err(error) => eprintln!("jepsen: the disks are not kept: {error:#}"),
    }
}

/// Ends when a run has taken too long; never where there is no limit.
async fn too_long(seconds: u64) {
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

/// Who writes to a frozen disk cannot be killed, and this run would wait for it for ever.
fn thaw(options: &Options, id: &str) {
    for node in 1..=options.nodes {
        let disk = crate::run::scratch(&options.disks, id).join(format!("n{node}"));
        // Hardly any of them is frozen; the others say so.
        let _ = crate::net::run("fsfreeze", &format!("-u {}", disk.display()));
    }
}

fn judge(dir: &Path) -> Result<u8> {
    let since = Instant::now();
    let judgement = check(dir, &[], false).with_context(|| dir.display().to_string())?;
    let took = Timing {
        judged_ms: u64::try_from(since.elapsed().as_millis())?,
        memory_mib: peak_memory(std::process::id())? >> 20,
        history_bytes: fs::metadata(dir.join("history.jsonl"))?.len(),
    };
    fs::write(dir.join(TIMING), serde_json::to_string(&took)?)?;
    println!("{judgement}");
    println!("{}", dir.join("report.html").display());
    Ok(code(&judgement))
}
