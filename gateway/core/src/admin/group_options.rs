//! The options of consumer groups, across all broker groups.

use std::collections::BTreeMap;

use proto::admin::{
    Error, ListGroupOptionsRequest, ListGroupOptionsResponse, PutGroupOptionsRequest,
    PutGroupOptionsResponse,
};

use super::{AdminFanout, calls, fanout::rejected, settings::next_version};
use crate::{Caller, forward::operation::group_options::ListGroupOptions};

impl AdminFanout {
    /// The highest version of each group's options, sorted by name.
    pub(super) async fn group_options(
        &self,
        caller: &Caller,
        request: ListGroupOptionsRequest,
    ) -> Result<ListGroupOptionsResponse, Error> {
        let responses =
            self.call_all::<ListGroupOptions>(caller, request, |a| a.error.take()).await?;
        let mut merged =
            ListGroupOptionsResponse { error: responses.error(), ..Default::default() };
        let mut all: Vec<_> =
            responses.succeeded.into_iter().flat_map(|response| response.options).collect();
        all.sort_by_key(|options| options.version);
        let newest: BTreeMap<_, _> =
            all.into_iter().map(|options| (options.group.clone(), options)).collect();
        merged.options = newest.into_values().collect();
        Ok(merged)
    }

    /// Deletes a consumer group, and keeps its offsets.
    pub(super) async fn delete_group_settings(
        &self,
        caller: &Caller,
        mut request: PutGroupOptionsRequest,
    ) -> Result<PutGroupOptionsResponse, Error> {
        let Some(options) = request.options.as_mut().filter(|options| options.deleted) else {
            return Err(rejected("PutGroupOptions only deletes; use AlterSpec".to_owned()));
        };

        let list = ListGroupOptionsRequest { group: options.group.clone() };
        let known = self.group_options(caller, list).await?.options;
        options.version = next_version(known.first().map_or(0, |known| known.version));
        let responses =
            self.call_all::<calls::PutGroupOptions>(caller, request, |a| a.error.take()).await?;
        responses.error().map_or(Ok(PutGroupOptionsResponse::default()), Err)
    }
}
