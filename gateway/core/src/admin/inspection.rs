//! Statistics and message pages of all broker groups, merged.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::admin::{
    BrowsedMessage, Error, ListStatsRequest, ListStatsResponse, MessageCursor,
    PreviewDeletionRequest, PreviewDeletionResponse, PreviewRetentionRequest,
    PreviewRetentionResponse, ScanMessagesRequest, ScanMessagesResponse, TrafficSample,
};

use super::{AdminFanout, calls, fanout::chosen, merge::Responses};
use crate::Caller;

/// A page takes no further message once its bodies have this many bytes.
const PAGE_BYTES: usize = 16 << 20;

impl AdminFanout {
    pub(super) async fn stats(
        &self,
        caller: &Caller,
        request: ListStatsRequest,
    ) -> Result<ListStatsResponse, Error> {
        let groups = self.groups(caller).await?;
        let responses = self.call_each::<calls::ListStats>(caller, groups, request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        let mut merged = ListStatsResponse { error: responses.error(), ..Default::default() };
        if merged.error.is_none() {
            merged.history = sum_histories(&responses.succeeded);
        }
        for part in responses.succeeded {
            merged.topics.extend(part.topics);
            merged.groups.extend(part.groups);
            merged.refused_topics.extend(part.refused_topics);
            merged.requires_operator_secret |= part.requires_operator_secret;
        }

        merged.refused_topics.sort();
        merged.refused_topics.dedup();
        Ok(merged)
    }

    pub(super) async fn expiring(
        &self,
        caller: &Caller,
        request: PreviewRetentionRequest,
    ) -> Result<PreviewRetentionResponse, Error> {
        let groups = match &request.setting {
            Some(setting) if request.topic.is_empty() => {
                let named = Some(setting.broker_name.clone()).filter(|name| !name.is_empty());
                chosen(&self.groups(caller).await?, named.as_slice())?
            }
            _ => self.owners(caller, &request.topic, "").await?,
        };
        let parts = self.call_each::<calls::PreviewRetention>(caller, groups, request).await;
        let parts = Responses::of(parts, |part| part.error.take());
        let mut merged = PreviewRetentionResponse {
            error: parts.error(),
            grace_ms: parts.succeeded.iter().map(|part| part.grace_ms).min().unwrap_or(0),
            is_estimate: parts.succeeded.iter().any(|part| part.is_estimate),
            ..Default::default()
        };
        for (topic, count) in parts.succeeded.into_iter().flat_map(|part| part.unread) {
            *merged.unread.entry(topic).or_default() += count;
        }
        Ok(merged)
    }

    pub(super) async fn deletion_counts(
        &self,
        caller: &Caller,
        request: PreviewDeletionRequest,
    ) -> Result<PreviewDeletionResponse, Error> {
        // A deletion goes to every broker group, whatever the topic's route says.
        let groups = self.groups(caller).await?;
        let parts = self.call_each::<calls::PreviewDeletion>(caller, groups, request).await;
        let parts = Responses::of(parts, |part| part.error.take());

        Ok(PreviewDeletionResponse {
            error: parts.error(),
            counts: parts.succeeded.into_iter().flat_map(|part| part.counts).collect(),
        })
    }

    /// Without a `max`, the page has as many messages as each leader returns.
    pub(super) async fn scan(
        &self,
        caller: &Caller,
        request: ScanMessagesRequest,
    ) -> Result<ScanMessagesResponse, Error> {
        let query = request.query.clone().unwrap_or_default();
        let max = if query.max == 0 { usize::MAX } else { query.max as usize };
        let oldest_first = request.oldest_first;
        let owners = self.owners(caller, &query.topic, &query.broker_name).await?;
        let pages = self.call_each::<calls::ScanMessages>(caller, owners, request).await;
        let pages = Responses::of(pages, |page| page.error.take());

        let mut merged = ScanMessagesResponse {
            error: pages.error(),
            marks_copies: pages.succeeded.iter().all(|page| page.marks_copies),
            ..Default::default()
        };
        let pages = pages.succeeded.into_iter().map(|page| (page.messages, page.next));
        (merged.messages, merged.next) = merge_pages(pages, max, oldest_first);
        Ok(merged)
    }
}

/// The sums at the times for which every broker group has a sample.
fn sum_histories(parts: &[ListStatsResponse]) -> Vec<TrafficSample> {
    let mut sums: BTreeMap<u64, (usize, TrafficSample)> = BTreeMap::new();
    for sample in parts.iter().flat_map(|part| &part.history) {
        let (count, sum) = sums.entry(sample.time_ms).or_default();
        *count += 1;
        sum.time_ms = sample.time_ms;
        sum.produced_per_second += sample.produced_per_second;
        sum.delivered_per_second += sample.delivered_per_second;
        sum.lag += sample.lag;
    }
    sums.into_values().filter(|(count, _)| *count == parts.len()).map(|(_, sum)| sum).collect()
}

/// The fields of a [`MessageCursor`], which order a topic's messages.
type Position = (u64, String, u32, u64);

fn cursor(position: Position) -> MessageCursor {
    let mut cursor = MessageCursor::default();
    (cursor.stored_ms, cursor.broker_name, cursor.queue_id, cursor.offset) = position;
    cursor
}

/// Messages, and where the next page begins.
type Page = (Vec<BrowsedMessage>, Option<MessageCursor>);

/// Ends where the first scan stopped: that broker group may have matches before the others' next.
fn merge_pages(pages: impl Iterator<Item = Page>, max: usize, oldest_first: bool) -> Page {
    let order = |a: &Position, b: &Position| if oldest_first { a.cmp(b) } else { b.cmp(a) };
    let mut all = Vec::new();
    let mut stops = Vec::new();
    for (messages, next) in pages {
        stops.extend(
            next.map(|stop| (stop.stored_ms, stop.broker_name, stop.queue_id, stop.offset)),
        );
        for message in messages {
            let Some(stored) = &message.stored else { continue };
            let position =
                (stored.stored_ms, stored.broker_name.clone(), stored.queue_id, stored.offset);
            let body = stored.message.as_ref().map(|content| &content.body);
            let size = body.or(message.encoded.as_ref()).map_or(0, Bytes::len);
            all.push((position, size, message));
        }
    }
    let mut stop = stops.into_iter().min_by(order);
    all.retain(|(position, ..)| stop.as_ref().is_none_or(|stop| order(position, stop).is_le()));
    all.sort_by(|a, b| order(&a.0, &b.0));

    let count = all.len();
    let mut merged = Vec::new();
    let mut bytes = 0;
    for (position, size, message) in all {
        merged.push(message);
        bytes += size;
        if (merged.len() == max || bytes >= PAGE_BYTES) && merged.len() < count {
            stop = Some(position);
            break;
        }
    }
    (merged, stop.map(cursor))
}
#[cfg(test)]
mod tests {
    use proto::admin::StoredMessage;

    use super::*;

    fn page(broker: &str, times: &[u64], next: Option<u64>) -> Page {
        let mut messages = Vec::new();
        for &stored_ms in times {
            let broker_name = broker.to_owned();
            let message = BrowsedMessage {
                stored: Some(StoredMessage { broker_name, stored_ms, ..Default::default() }),
                ..Default::default()
            };
            messages.push(message);
        }
        (messages, next.map(|time| cursor((time, broker.into(), 0, 0))))
    }

    fn times(pages: [Page; 2], max: usize, oldest_first: bool) -> (Vec<u64>, Option<u64>) {
        let (messages, next) = merge_pages(pages.into_iter(), max, oldest_first);
        let times = messages.into_iter().map(|message| message.stored.unwrap().stored_ms);
        (times.collect(), next.map(|stop| stop.stored_ms))
    }

    #[test]
    fn a_page_ends_at_its_size_or_where_the_first_scan_stopped() {
        let merged =
            |next, max| times([page("a", &[9, 3], None), page("b", &[7], next)], max, false);
        assert_eq!(merged(None, 3), (vec![9, 7, 3], None));
        assert_eq!(merged(None, 2), (vec![9, 7], Some(7)));
        assert_eq!(merged(Some(5), 3), (vec![9, 7], Some(5)));
        assert_eq!(merged(Some(7), 3), (vec![9, 7], Some(7)));
    }

    #[test]
    fn an_ascending_page_ends_where_the_earliest_scan_stopped() {
        let pages = [page("a", &[3, 9], Some(9)), page("b", &[4], Some(5))];
        assert_eq!(times(pages, 9, true), (vec![3, 4], Some(5)));
    }
}
