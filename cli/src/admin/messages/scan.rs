//! Reads the messages of a topic page by page, oldest first.

use anyhow::Result;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{
        BrowseMessagesRequest, BrowsedMessage, ScanMessagesRequest, ScanMessagesResponse,
        error::Cause,
    },
    filter::Expression,
};

use crate::{
    admin::{
        session::{Session, retry::with_retries},
        topics::queue_ranges,
    },
    failure::{CausedFailure, Failure},
};

pub(super) fn parse_sql(text: &str) -> Result<String> {
    text.parse::<Expression>()?;
    Ok(text.to_owned())
}

pub(crate) fn dead_letter_topic(group: &ConsumerGroup) -> Topic {
    format!("%DLQ%{group}").parse().expect("the name of a consumer group fits after the prefix")
}

/// It ends with the newest message at its beginning, so that it ends under load too.
pub(super) struct Scan<'a> {
    session: &'a Session,
    /// For the next page; `None` after the last one of a part.
    request: Option<ScanMessagesRequest>,
    /// With the filters and the time range, and without a cursor.
    template: ScanMessagesRequest,
    /// The broker groups and queues that are still to be read one by one, last first. Only for a topic
    /// with too many of them.
    queues: Vec<(String, u32)>,
}

impl<'a> Scan<'a> {
    pub(super) async fn begin(
        session: &'a Session,
        query: BrowseMessagesRequest,
        sql: Option<String>,
    ) -> Result<Self, Failure> {
        let template = ScanMessagesRequest {
            query: Some(query.clone()),
            oldest_first: true,
            sql: sql.unwrap_or_default(),
            ..Default::default()
        };
        let mut scan = Self { session, request: None, template, queues: Vec::new() };
        match scan.bounded(query.clone()).await {
            Err(failure) if failure.is_rejected(Cause::TooManyQueuesToScan) => {
                scan.queues = queues(session, &query).await?;
            }
            bounded => scan.request = bounded?,
        }
        Ok(scan)
    }

    /// Asks for messages as they are stored, and for compressed bodies in both forms.
    pub(super) fn for_export(&mut self) {
        for request in self.request.iter_mut().chain([&mut self.template]) {
            request.with_compressed = true;
            request.as_stored = true;
        }
    }

    /// `None` at the end. A page may be empty.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<BrowsedMessage>>, Failure> {
        while self.request.is_none() {
            let Some((broker, queue)) = self.queues.pop() else { return Ok(None) };
            let mut query = self.template.query.clone().unwrap_or_default();
            query.broker_name = broker;
            query.queue_id = Some(queue);
            self.request = self.bounded(query).await?;
        }
        let Some(mut request) = self.request.take() else { return Ok(None) };
        let page = with_retries(|| page(self.session, request.clone())).await?;
        if page.next.is_some() {
            request.query.get_or_insert_default().before = page.next;
            self.request = Some(request);
        }
        Ok(Some(page.messages))
    }

    /// The request for `query` up to its newest message, by the brokers' clocks; `None` if there is none.
    async fn bounded(
        &self,
        mut query: BrowseMessagesRequest,
    ) -> Result<Option<ScanMessagesRequest>, CausedFailure> {
        let mut newest = ScanMessagesRequest::default();
        let unfiltered = newest.query.insert(query.clone());
        unfiltered.tags.clear();
        unfiltered.key.clear();
        unfiltered.max = 1;
        let newest = page_with_cause(self.session, newest).await?;
        let first =
            newest.messages.first().and_then(|entry| Some(entry.stored.as_ref()?.stored_ms));
        // A scan that timed out has no message, but all newer ones lie behind it.
        let Some(time) = first.or(newest.next.map(|cursor| cursor.stored_ms)) else {
            return Ok(None);
        };
        query.until_ms = time + 1;
        let mut request = self.template.clone();
        request.query = Some(query);
        Ok(Some(request))
    }
}

pub(crate) async fn page(
    session: &Session,
    request: ScanMessagesRequest,
) -> Result<ScanMessagesResponse, Failure> {
    Ok(page_with_cause(session, request).await?)
}

async fn page_with_cause(
    session: &Session,
    request: ScanMessagesRequest,
) -> Result<ScanMessagesResponse, CausedFailure> {
    let mut page = session.partial(request).await?;
    CausedFailure::of(page.error.take()).map(|()| page)
}

/// The queues and lite topics of the query that have messages, last first.
async fn queues(
    session: &Session,
    query: &BrowseMessagesRequest,
) -> Result<Vec<(String, u32)>, Failure> {
    let name = query.topic.parse().map_err(|error| Failure::Rejected(format!("{error}")))?;
    let broker = query.broker_name.parse::<BrokerName>().ok();

    let mut queues = queue_ranges::list(session, &name, broker.as_ref()).await?;
    queues.retain(|queue| queue.min_offset < queue.max_offset);
    Ok(queues.into_iter().rev().map(|queue| (queue.broker_name, queue.queue_id)).collect())
}
