//! An application that has its bad messages purged, and sends corrected ones with the same keys.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use crate::operator::history::{Action, Event};
use crate::operator::ledger::Entry;
use crate::operator::mixed::catalog::GROUPS;
use crate::operator::mixed::deliveries::wait_for_delivery;
use crate::operator::mixed::draft::{Draft, Kind};
use crate::operator::mixed::producer::Producer;
use crate::operator::mqadmin::Mqadmin;

const BAD_MESSAGES: usize = 6;
/// Keeps store times clear of the time up to which the purge deletes.
const CLOCK_MARGIN: Duration = Duration::from_millis(200);

pub(super) async fn correct_messages(
    producer: &mut Producer<'_>,
    mqadmin: &Mqadmin<'_>,
) -> Result<Vec<Draft>> {
    let topic = producer.topic.name;
    let originals: Vec<_> = (0..BAD_MESSAGES).map(|_| producer.draft(Kind::Normal)).collect();
    for original in &originals {
        producer.send(original).await?;
    }

    sleep(CLOCK_MARGIN).await;
    let purge =
        mqadmin.apply(Action::Purge, &format!("purgeMessages -t {topic} -e now --yes")).await;
    mqadmin.history.record(Event::Ledger(Entry::Purge { topic, is_confirmed: purge.is_ok() }));
    purge?;

    let mut corrections = Vec::new();
    for original in &originals {
        let correction = producer.revise(original, Kind::Normal);
        producer.send_once(original).await;
        producer.send(&correction).await?;
        corrections.push(correction.id);
    }

    // The next purge would excuse a correction that is missing.
    for group in GROUPS.iter().filter(|group| group.topic == producer.topic) {
        for id in &corrections {
            wait_for_delivery(mqadmin.history, group.name, *id).await?;
        }
    }
    Ok(originals)
}
