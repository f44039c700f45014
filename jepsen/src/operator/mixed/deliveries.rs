//! Lets a step of the run wait for the consumers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::history::Message;
use crate::operator::history::{Event, History};

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn wait_for_delivery(history: &History, group: &str, id: Message) -> Result<()> {
    let since = Instant::now();
    while !is_delivered(history, group, id) {
        ensure!(
            since.elapsed() < DELIVERY_TIMEOUT,
            "{group} did not get {id} within {DELIVERY_TIMEOUT:?}"
        );
        sleep(POLL_PAUSE).await;
    }
    Ok(())
}

fn is_delivered(history: &History, receiver: &str, id: Message) -> bool {
    history.lines().iter().rev().any(|line| {
        matches!(&line.event, Event::Delivered { group, ids, .. } if group == receiver && ids.contains(&id))
    })
}
