//! Continues a query by id or key through all tiered objects of its time range.

use proto::admin::{
    QueryMessagesRequest, QueryMessagesResponse, SearchTierRequest, StoredMessage, error::Cause,
};

use crate::{
    admin::{session::Session, topics::lookup, ui::progress},
    failure::{CausedFailure, Failure},
};

/// The matches of a query, and why there may be more.
pub(super) struct Found {
    pub(super) response: QueryMessagesResponse,
    /// An object or a broker group that could not be searched.
    pub(super) problem: Option<String>,
}

impl Found {
    /// A failure of tiered storage leaves the search incomplete; any other ends it.
    pub(super) fn of(
        result: Result<QueryMessagesResponse, CausedFailure>,
    ) -> Result<Self, Failure> {
        match result {
            Ok(mut response) => {
                let problem = response.error.take().map(|error| error.message);
                Ok(Self { response, problem })
            }
            Err(caused) if caused.is_not_done(Cause::TieredStorage) => {
                let response = QueryMessagesResponse { truncated: true, ..Default::default() };
                Ok(Self { response, problem: Some(caused.failure.reason().to_owned()) })
            }
            Err(caused) => Err(caused.failure),
        }
    }

    /// If the brokers stopped early, searches on until there are `enough` matches.
    pub(super) async fn complete(
        &mut self,
        session: &Session,
        query: &QueryMessagesRequest,
        enough: usize,
    ) {
        if !self.response.truncated || self.response.messages.len() >= enough {
            return;
        }
        let Ok(name) = query.topic.parse() else { return };
        let Ok(Some(info)) = lookup::find(session, &name).await else { return };
        let first_problem = self.problem.take();
        let counter = progress::counter("objects searched");
        let mut has_more = false;
        for host in info.placement {
            let mut request = SearchTierRequest {
                query: Some(QueryMessagesRequest {
                    broker_name: host.broker_name,
                    ..query.clone()
                }),
                ..Default::default()
            };
            let mut matches = 0;
            loop {
                let call = session.partial(request.clone());
                let page =
                    call.await.and_then(|mut page| Failure::of(page.error.take()).map(|()| page));
                let page = match page {
                    Ok(page) => page,
                    Err(failure) => {
                        self.problem = Some(failure.reason().to_owned());
                        break;
                    }
                };
                counter.inc(page.objects);
                matches += page.messages.len();
                self.response.messages.extend(page.messages);
                if !page.problem.is_empty() {
                    self.problem = Some(page.problem);
                }
                if page.next.is_empty() || matches >= enough {
                    has_more |= !page.next.is_empty() || page.truncated;
                    break;
                }
                request.cursor = page.next;
            }
        }
        // Without objects, the brokers stopped for another reason.
        if counter.position() == 0 {
            has_more = true;
            self.problem = self.problem.take().or(first_problem);
        }
        counter.finish_and_clear();
        let messages = &mut self.response.messages;
        let place = |stored: &StoredMessage| {
            (stored.stored_ms, stored.broker_name.clone(), stored.queue_id, stored.offset)
        };
        messages.sort_by_key(|stored| std::cmp::Reverse(place(stored)));
        messages.dedup_by_key(|stored| place(stored));
        let max = query.max as usize;
        let is_cut = max > 0 && messages.len() > max;
        self.response.truncated = has_more || is_cut || self.problem.is_some();
        if is_cut {
            messages.truncate(max);
        }
    }
}
