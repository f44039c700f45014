//! Attributes and lite topics, across all broker groups.

use std::collections::BTreeMap;

use proto::{
    admin::{
        Error, ListAttributesRequest, ListAttributesResponse, ListLiteTopicsRequest,
        ListLiteTopicsResponse,
    },
    limits::LITE_TOPICS_LISTED,
};

use super::{AdminFanout, calls, merge::Responses};
use crate::Caller;

impl AdminFanout {
    /// The highest version of each attribute set, sorted by kind and name.
    pub(super) async fn attributes(
        &self,
        caller: &Caller,
        request: ListAttributesRequest,
    ) -> Result<ListAttributesResponse, Error> {
        let responses =
            self.call_all::<calls::ListAttributes>(caller, request, |a| a.error.take()).await?;
        let error = responses.error();
        let mut all: Vec<_> =
            responses.succeeded.into_iter().flat_map(|list| list.attributes).collect();
        all.sort_by_key(|attributes| attributes.version);
        let newest: BTreeMap<_, _> = all
            .into_iter()
            .map(|attributes| ((attributes.kind, attributes.name.clone()), attributes))
            .collect();
        Ok(ListAttributesResponse { error, attributes: newest.into_values().collect() })
    }

    pub(super) async fn lite_topics(
        &self,
        caller: &Caller,
        request: ListLiteTopicsRequest,
    ) -> Result<ListLiteTopicsResponse, Error> {
        let limit = match request.max as usize {
            0 => LITE_TOPICS_LISTED,
            max => max.min(LITE_TOPICS_LISTED),
        };
        let mut groups = self.groups(caller).await?;
        groups.retain(|name| caller.scope.broker.as_ref().is_none_or(|only| only == name));
        let responses = self.call_each::<calls::ListLiteTopics>(caller, groups, request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        let mut page =
            ListLiteTopicsResponse { error: responses.error_unless_known(), ..Default::default() };
        for part in responses.succeeded {
            page.total += part.total;
            page.truncated |= part.truncated;
            page.lite_topics.extend(part.lite_topics);
        }
        page.lite_topics.sort_by(|a, b| (&a.name, &a.broker_name).cmp(&(&b.name, &b.broker_name)));
        // A page does not split the entries of one name, which is in two groups after a placement
        // change.
        if let Some(last) = page.lite_topics.get(limit - 1).map(|info| info.name.clone()) {
            let count = page.lite_topics.len();
            page.lite_topics.retain(|info| info.name <= last);
            page.truncated |= page.lite_topics.len() < count;
        }
        Ok(page)
    }
}
