//! Reads the lost messages of one history.
//!
//! The longest log decides which messages there are: a shorter one may lack a recall or a rollback.
//! The other replicas only supply the messages that it cannot read.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::Result;
use md5::{Digest, Md5};
use proto::admin::StoredMessage;
use proto::standby_rpc::{ReadLostMessagesRequest, ReadLostMessagesResponse as Page};
use tokio::time::timeout;
use tonic::Status;

use super::gaps::Gaps;
use super::histories::{History, last_of};
use crate::admin::session::Session;
use crate::admin::standby::groups::Replica;
use crate::failure::Failure;

/// For each page. A replica sends one at least every few seconds.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Scan {
    broker: String,
    pub(super) messages: usize,
    /// The ids of the transactions without an outcome.
    pub(super) unresolved: Vec<String>,
    /// The replicas that the messages are from.
    pub(super) sources: Vec<String>,
    /// The messages of the replicas that were read before.
    taken: HashSet<[u8; 16]>,
    gaps: Gaps,
    /// Why the longest log was not read to its end.
    failures: Vec<String>,
    /// Why it is unknown whether lost messages have expired.
    unknown_expiry: Option<String>,
}

/// The messages to take from a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    All,
    Gaps,
    /// The log ends in another term, so it may have other messages at those offsets. The gaps stay.
    GapsInDoubt,
}

impl Scan {
    /// Passes each message to `on_page` once.
    ///
    /// # Errors
    /// Those of `on_page`. A replica's failure is part of the result.
    pub(super) async fn of(
        session: &Session,
        history: &History<'_>,
        mut on_page: impl FnMut(Page) -> Result<()>,
    ) -> Result<Scan> {
        let broker = &history.group.name;
        let end = last_of(history.longest());
        let mut scan = Scan { broker: broker.clone(), ..Scan::default() };
        let mut replicas = history.replicas.iter();

        for replica in replicas.by_ref() {
            scan.gaps = Gaps::default();
            let Some(failure) = scan.take(session, replica, Wanted::All, &mut on_page).await?
            else {
                if last_of(replica) == end {
                    scan.failures.clear();
                }
                break;
            };
            let id = replica.node.node_id;
            scan.failures.push(format!("{} (node {id} was not read to its end)", failure.reason()));
        }

        if let Err(error) = scan.gaps.narrow_deleted(session, broker).await {
            scan.unknown_expiry = Some(format!(
                "{broker}: messages may have expired, and the active region cannot tell: {error:#}"
            ));
        }

        for replica in replicas {
            if scan.gaps.is_empty() {
                break;
            }
            let is_prefix = last_of(replica).term == end.term;
            let wanted = if is_prefix { Wanted::Gaps } else { Wanted::GapsInDoubt };
            // If it fails too, the remaining gaps are reported.
            scan.take(session, replica, wanted, &mut on_page).await?;
        }
        Ok(scan)
    }

    /// Describes the messages that a replica retains, and that were not read.
    pub(super) fn unreadable(&self) -> Vec<String> {
        [self.failures.clone(), self.gaps.lines(&self.broker, |gap| !gap.is_deleted)].concat()
    }

    /// Describes the messages that no replica retains.
    pub(super) fn deleted(&self) -> Vec<String> {
        let mut lines = self.gaps.lines(&self.broker, |gap| gap.is_deleted);
        lines.extend(self.unknown_expiry.clone());
        lines
    }

    /// Reads one replica, and returns its failure.
    async fn take(
        &mut self,
        session: &Session,
        replica: &Replica,
        wanted: Wanted,
        on_page: &mut impl FnMut(Page) -> Result<()>,
    ) -> Result<Option<Failure>> {
        let mut fresh = Vec::new();
        let result = read(session, replica, |mut page| {
            fresh.extend(self.select(&mut page, wanted));
            if page.messages.is_empty() {
                return Ok(());
            }
            self.unresolved.extend_from_slice(&page.unresolved_transaction_ids);
            on_page(page)
        })
        .await;

        if self.sources.is_empty() || !fresh.is_empty() {
            self.sources.push(format!("{} node {}", self.broker, replica.node.node_id));
        }
        self.messages += fresh.len();
        self.taken.extend(fresh);
        result.err().map(anyhow::Error::downcast::<Failure>).transpose()
    }

    /// Keeps the wanted messages of a page that are not taken yet, and returns their keys.
    fn select(&mut self, page: &mut Page, wanted: Wanted) -> Vec<[u8; 16]> {
        let topic = &page.topic;
        if let Some(gap) = page.gap.take().filter(|_| wanted == Wanted::All) {
            self.gaps.add(topic, gap);
        }

        let mut keys = Vec::new();
        page.messages.retain(|message| {
            let Some(stored) = &message.stored else { return false };
            if wanted != Wanted::All && !self.gaps.contains(topic, stored) {
                return false;
            }
            if wanted == Wanted::Gaps {
                self.gaps.remove(topic, stored);
            }

            let key = key_of(topic, stored);
            let is_new = !self.taken.contains(&key);
            keys.extend(is_new.then_some(key));
            is_new
        });
        keys
    }
}

/// It is the same on all replicas. Delayed messages have no offset and may share an id, so the
/// body counts too.
fn key_of(topic: &str, stored: &StoredMessage) -> [u8; 16] {
    let StoredMessage { queue_id, offset, stored_ms, .. } = stored;
    let mut hash = Md5::new().chain_update(format!("{topic} {queue_id} {offset} {stored_ms} "));

    if let Some(message) = &stored.message {
        let system = message.system_properties.as_ref();
        hash.update(system.map_or("", |system| system.message_id.as_str()));
        hash.update(&message.body);
    }
    hash.finalize().into()
}

async fn read(
    session: &Session,
    replica: &Replica,
    mut on_page: impl FnMut(Page) -> Result<()>,
) -> Result<()> {
    let message = ReadLostMessagesRequest { accepts_gaps: true };
    let request = session.operator.request_without_timeout(message);

    let mut client = replica.client.clone();
    let mut pages = bounded(replica, client.read_lost_messages(request)).await?.into_inner();
    while let Some(page) = bounded(replica, pages.message()).await? {
        on_page(page)?;
    }
    Ok(())
}

async fn bounded<T>(
    replica: &Replica,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Failure> {
    match timeout(PAGE_TIMEOUT, call).await {
        Ok(result) => result.map_err(|status| replica.failure(&status)),
        Err(_) => Err(Failure::NotDone(format!("{} has stopped responding", replica.node.address))),
    }
}
