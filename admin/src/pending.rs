//! Searches the delayed and half messages of a topic, which no index has until they enter a queue.

use std::time::{Duration, Instant};

use proto::{
    admin::{
        Error, ListTimersRequest, ListTransactionsRequest, ReadPendingRequest, TimerPlace,
        query_messages_request::By,
    },
    v2::SystemProperties,
};

use crate::{Call, Client};

/// A search reads no further page after this long.
const SEARCH_TIME: Duration = Duration::from_secs(3);
/// The messages of one broker group in a full page.
const PAGE_MESSAGES: usize = 1000;

#[derive(Debug, Clone)]
pub enum PendingMatch {
    Delayed { message_id: String, broker_name: String, due_ms: u64 },
    Half { message_id: String, transaction_id: String },
}

#[derive(Debug, Default)]
pub struct PendingSearch {
    pub matches: Vec<PendingMatch>,
    /// Its time limit or a failure has left some messages unread.
    pub is_incomplete: bool,
}

/// Searches by id or by key.
pub async fn find_pending(client: &impl Client, topic: &str, by: &By) -> PendingSearch {
    let until = Instant::now() + SEARCH_TIME;
    let search = || Search { client, topic, by, until, result: PendingSearch::default() };

    let mut halves = search();
    let mut timers = search();
    let (of_halves, of_timers) = futures::join!(halves.half_messages(), timers.timers());

    let mut result = halves.result;
    result.matches.extend(timers.result.matches);
    result.is_incomplete |= timers.result.is_incomplete || of_halves.and(of_timers).is_err();
    result
}

struct Search<'a, C> {
    client: &'a C,
    topic: &'a str,
    by: &'a By,
    until: Instant,
    result: PendingSearch,
}

impl<C: Client> Search<'_, C> {
    async fn half_messages(&mut self) -> Result<(), Error> {
        let mut cursors = vec![String::new()];
        while let Some(after) = cursors.pop() {
            let topic = self.topic.to_owned();
            let page =
                self.read(ListTransactionsRequest { topic, after, ..Default::default() }).await?;

            // An id begins with the name of its broker group.
            let broker_of = |id: &str| id.parse::<proto::TransactionId>().map(|id| id.broker).ok();
            let by_broker = page
                .transactions
                .chunk_by(|a, b| broker_of(&a.transaction_id) == broker_of(&b.transaction_id));
            for listed in by_broker {
                let last = &listed[listed.len() - 1].transaction_id;
                let read = ReadPendingRequest {
                    broker_name: broker_of(last).map(|name| name.to_string()).unwrap_or_default(),
                    transaction_ids: listed
                        .iter()
                        .map(|half| half.transaction_id.clone())
                        .collect(),
                    ..Default::default()
                };
                let ids = listed.iter().map(|half| half.message_id.as_str()).collect();

                for half in self.matching(ids, read).await?.into_iter().map(|nth| &listed[nth]) {
                    self.result.matches.push(PendingMatch::Half {
                        message_id: half.message_id.clone(),
                        transaction_id: half.transaction_id.clone(),
                    });
                }
                cursors.extend(
                    (listed.len() >= PAGE_MESSAGES && self.has_time()).then(|| last.clone()),
                );
            }
        }
        Ok(())
    }

    async fn timers(&mut self) -> Result<(), Error> {
        let max = PAGE_MESSAGES.try_into().expect("it is small");
        let first = ListTimersRequest { topic: self.topic.to_owned(), max, ..Default::default() };

        let mut requests = vec![first.clone()];
        while let Some(request) = requests.pop() {
            for page in self.read(request).await?.stretches {
                let broker_name = page.broker_name;
                let places = page
                    .timers
                    .iter()
                    .map(|timer| TimerPlace { due_ms: timer.due_ms, number: timer.number });
                let read = ReadPendingRequest {
                    broker_name: broker_name.clone(),
                    timers: places.collect(),
                    ..Default::default()
                };
                let ids = page.timers.iter().map(|timer| timer.message_id.as_str()).collect();

                for timer in
                    self.matching(ids, read).await?.into_iter().map(|nth| &page.timers[nth])
                {
                    self.result.matches.push(PendingMatch::Delayed {
                        message_id: timer.message_id.clone(),
                        broker_name: broker_name.clone(),
                        due_ms: timer.due_ms,
                    });
                }
                if let Some(next) = page.next.filter(|_| page.waiting > 0 && self.has_time()) {
                    let TimerPlace { due_ms: from_ms, number: from_number } = next;
                    requests.push(ListTimersRequest {
                        broker_name,
                        from_ms,
                        from_number,
                        ..first.clone()
                    });
                }
            }
        }
        Ok(())
    }

    /// The positions of the matches among messages that have `ids`, and that `read` names.
    async fn matching(
        &mut self,
        ids: Vec<&str>,
        read: ReadPendingRequest,
    ) -> Result<Vec<usize>, Error> {
        let key = match self.by {
            By::MessageId(id) => return Ok((0..ids.len()).filter(|nth| ids[*nth] == id).collect()),
            By::Key(key) if !ids.is_empty() => key,
            By::Key(_) | By::Place(_) | By::Any(_) => return Ok(Vec::new()),
        };

        let topic = self.topic.to_owned();
        let messages =
            self.read(ReadPendingRequest { topic, max_body_bytes: 1, ..read }).await?.messages;
        self.result.is_incomplete |= messages.len() < ids.len();

        let has_key = |system: Box<SystemProperties>| system.keys.contains(key);
        let matches = messages.into_iter().enumerate().filter_map(|(nth, pending)| {
            has_key(pending.message?.system_properties?).then_some(nth)
        });
        Ok(matches.collect())
    }

    /// The part of the broker groups that respond.
    async fn read<R: Call>(&mut self, request: R) -> Result<R::Response, Error> {
        let mut response = self.client.send(request).await?;
        self.result.is_incomplete |= R::error_of(&mut response).is_some();
        Ok(response)
    }

    /// For a further page; without time, the search is incomplete.
    fn has_time(&mut self) -> bool {
        let has_time = Instant::now() < self.until;
        self.result.is_incomplete |= !has_time;
        has_time
    }
}
