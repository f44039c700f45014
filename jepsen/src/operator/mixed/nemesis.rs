//! The operator of the mixed run. In each round it moves the topics to the second broker group and
//! back. A fault strikes during each change, and other commands follow it.

mod changes;
mod faults;
mod tasks;

use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use self::changes::CHANGES;
use self::faults::{FAULTS, Faults};
use self::tasks::{TASKS, Tasks};
use super::Site;
use super::catalog::failing_groups;
use crate::operator::history::Action;
use crate::operator::mqadmin::Mqadmin;

/// The clients work undisturbed for this long before each change, and after the last.
const CALM: Duration = Duration::from_secs(4);
/// A fault begins at most this long after its change.
const MAX_FAULT_DELAY_MS: u64 = 300;
const REDRIVE_PAUSE: Duration = Duration::from_secs(3);

pub(super) async fn operate(site: Site<'_>, seed: u64, time: Duration) -> Result<()> {
    let until = Instant::now() + time;
    let mut random = StdRng::seed_from_u64(seed);
    let faults = Faults::new(site)?;
    let mut tasks = Tasks::new(site);

    while Instant::now() < until {
        let mut fault_order = FAULTS;
        let mut task_order = TASKS;
        fault_order.shuffle(&mut random);
        task_order.shuffle(&mut random);

        for (step, change) in CHANGES.into_iter().enumerate() {
            sleep(CALM).await;

            let delay = Duration::from_millis(random.random_range(0..MAX_FAULT_DELAY_MS));
            let fault = faults.inject(fault_order[step % FAULTS.len()], delay);
            let (changed, healed) = tokio::join!(change.make(site.mqadmin), fault);
            changed.and(healed)?;

            for task in task_order.into_iter().skip(step).step_by(CHANGES.len()) {
                tasks.perform(task).await?;
            }
        }
    }

    sleep(CALM).await;
    Ok(())
}

/// Runs until it is dropped, or mqadmin cannot be started.
pub(super) async fn redrive_dead_letters(mqadmin: &Mqadmin<'_>) -> Result<()> {
    loop {
        sleep(REDRIVE_PAUSE).await;
        for group in failing_groups() {
            let line = format!("dlqRedrive -g {}", group.name);
            mqadmin.attempt(Action::Redrive, &line, &[]).await?;
        }
    }
}
