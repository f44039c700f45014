//! The options of consumer groups, across all broker groups.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    BrokerName,
    admin::{Error, ListGroupOptionsRequest, ListGroupOptionsResponse, PutGroupOptionsRequest},
};

use super::{
    Fanout, calls,
    merge::Responses,
    settings::{COPY_CONCURRENCY, next_version},
};
use crate::{Caller, forward::operation::group_options::ListGroupOptions};

impl Fanout {
    /// The highest version of each group's options, sorted by name.
    pub(super) async fn group_options(
        &self,
        caller: &Caller,
        request: ListGroupOptionsRequest,
    ) -> Result<ListGroupOptionsResponse, Error> {
        let responses =
            self.call_all::<ListGroupOptions>(caller, request, |a| a.error.take()).await?;
        let mut merged = ListGroupOptionsResponse::default();
        merged.error = responses.error();
        let mut all: Vec<_> = responses.succeeded.into_iter().flat_map(|it| it.options).collect();
        all.sort_by_key(|options| options.version);
        let newest: BTreeMap<_, _> = all.into_iter().map(|it| (it.group.clone(), it)).collect();
        merged.options = newest.into_values().collect();
        Ok(merged)
    }

    pub(super) async fn set_group_options(
        &self,
        caller: &Caller,
        mut request: PutGroupOptionsRequest,
    ) -> Result<(), Error> {
        let options = request.options.get_or_insert_default();
        let mut list = ListGroupOptionsRequest::default();
        list.group.clone_from(&options.group);
        let known = self.group_options(caller, list).await?.options;
        options.version = next_version(known.first().map_or(0, |known| known.version));
        self.put_group_options_at(caller, self.groups(caller).await?, request).await
    }

    /// Copies the options of all consumer groups to broker groups that are about to host a topic.
    pub(super) async fn copy_group_options(
        &self,
        caller: &Caller,
        to: &[BrokerName],
    ) -> Result<(), Error> {
        let mut missing = Vec::new();
        let all = self.group_options(caller, ListGroupOptionsRequest::default()).await?.options;
        let list = ListGroupOptionsRequest::default();
        for (host, listed) in self.call_each::<ListGroupOptions>(caller, to.to_vec(), list).await {
            let here: BTreeMap<_, _> =
                listed?.options.into_iter().map(|it| (it.group, it.version)).collect();
            for options in all.iter().filter(|it| here.get(&it.group) < Some(&it.version)) {
                let mut request = PutGroupOptionsRequest::default();
                request.options = Some(options.clone());
                missing.push(self.put_group_options_at(caller, vec![host.clone()], request));
            }
        }
        stream::iter(missing).buffer_unordered(COPY_CONCURRENCY).try_collect().await
    }

    async fn put_group_options_at(
        &self,
        caller: &Caller,
        groups: Vec<BrokerName>,
        request: PutGroupOptionsRequest,
    ) -> Result<(), Error> {
        let responses = self.call_each::<calls::PutGroupOptions>(caller, groups, request).await;
        Responses::of(responses, |response| response.error.take()).error().map_or(Ok(()), Err)
    }
}
