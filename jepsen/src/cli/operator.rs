//! `jepsen operator`: executes and checks one operator run.

use anyhow::Result;
use rand::RngExt;

use super::run::VERDICT_BASE;
use crate::checker::Validity;
use crate::exit::{HARNESS, INVALID, UNKNOWN, VALID};
use crate::nemesis::{Class, missing};
use crate::operator::{self, Nemesis, Options};
use crate::run::{RUN_ID, directory, enter, programs};

pub(super) fn run(options: &Options) -> Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if let Ok(id) = std::env::var(RUN_ID) {
        return Ok(VERDICT_BASE + runtime.block_on(run_isolated(options, &id))?);
    }
    let needed = if options.has(Nemesis::Disks) { Class::of("enospc") } else { Vec::new() };
    let missing = missing(&needed, &programs(options.bin.as_deref())?);
    let code = if missing.is_empty() {
        let id = format!("{:08x}", rand::rng().random::<u32>());
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let code = runtime.block_on(enter(&id, &options.disks, &arguments))?;
        let code = code.and_then(|code| code.checked_sub(VERDICT_BASE));
        code.filter(|code| *code <= HARNESS).unwrap_or(HARNESS)
    } else {
        println!("unknown: {}", missing.join("; "));
        UNKNOWN
    };
    println!("{} passed, {} failed, 0 skipped", u8::from(code == VALID), u8::from(code != VALID));
    Ok(code)
}

async fn run_isolated(options: &Options, id: &str) -> Result<u8> {
    let seed = options.seed.unwrap_or_else(|| rand::rng().random_range(0..1 << 32));
    let dir = directory(&options.store, "operator", &options.nemesis_names(), seed)?;
    println!("{}: operator run, seed {seed}", dir.display());
    let verdict = operator::run(options, id, seed, &dir).await?;
    print!("{verdict}");
    Ok(match verdict.valid {
        Validity::Valid => VALID,
        Validity::Invalid => INVALID,
        Validity::Unknown => UNKNOWN,
    })
}
