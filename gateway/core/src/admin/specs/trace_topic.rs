//! Gives the trace topic to the broker groups of a traced topic. Each leader writes to its own queue.

use futures::{FutureExt, future::BoxFuture};
use proto::{
    admin::{AlterSpecResponse, Error, TopicHost, TopicOptions, TopicSpec, error::Fate},
    trace,
};

use super::write::Mode;
use crate::{Caller, admin::AdminFanout};

/// Concurrent changes of traced topics all create the trace topic, and one may override another.
const MAX_ATTEMPTS: usize = 4;

impl AdminFanout {
    /// Completes the change of a topic. The node creates the trace topic itself, so the right to
    /// change the traced topic is enough.
    pub(super) fn with_trace_topic<'a>(
        &'a self,
        caller: &'a Caller,
        changed: AlterSpecResponse,
        mode: Mode,
    ) -> BoxFuture<'a, Result<AlterSpecResponse, Error>> {
        let hosts = changed.topic.iter().flat_map(|spec| &spec.hosts);
        let traced = hosts.filter(|host| host.options.as_ref().is_some_and(TopicOptions::trace));
        let writable = traced.filter(|host| host.write_queues() > 0);
        let names: Vec<_> = writable.map(|host| host.broker_name.clone()).collect();

        async move {
            if mode.dry_run || names.is_empty() {
                return Ok(changed);
            }

            let mut node = Caller::this_node(caller.deadline);
            node.operator.clone_from(&caller.operator);
            node.scope.cluster.clone_from(&caller.scope.cluster);

            self.place_trace_topic(&node, &names).await.map_err(|error| {
                let message = format!(
                    "the topic is changed, but {} could not be created: {}; repeat the change",
                    trace::TOPIC,
                    error.message
                );
                Error { fate: Fate::Unknown.into(), message, ..Default::default() }
            })?;
            Ok(changed)
        }
        .boxed()
    }

    async fn place_trace_topic(&self, node: &Caller, names: &[String]) -> Result<(), Error> {
        let mut result = Ok(());

        for _ in 0..MAX_ATTEMPTS {
            let hosts = self.missing_trace_hosts(node, names).await?;
            let change = TopicSpec { topic: trace::TOPIC.to_owned(), hosts, ..Default::default() };
            if change.hosts.is_empty() {
                return Ok(());
            }

            let changed = self.change_topic(node, change, None, Mode::default()).boxed();
            result = changed.await.map(drop);
        }
        result
    }

    async fn missing_trace_hosts(
        &self,
        node: &Caller,
        names: &[String],
    ) -> Result<Vec<TopicHost>, Error> {
        let groups = self.groups(node).await?;
        let versions = self.versions(node, &groups, &trace::trace_topic()).await;
        let placement = versions.newest()?.map(|route| &route.placement[..]).unwrap_or_default();
        let holders = versions.holders();

        let has_topic = |name: &str| {
            let is_placed = placement.iter().any(|(host, _)| host.as_str() == name);
            let is_reachable = versions.reachable().iter().any(|host| host.as_str() == name);
            is_placed && (!is_reachable || holders.iter().any(|host| host.as_str() == name))
        };
        let new_host = |name: &String| TopicHost {
            broker_name: name.clone(),
            read_queues: Some(1),
            write_queues: Some(1),
            ..Default::default()
        };
        Ok(names.iter().filter(|name| !has_topic(name)).map(new_host).collect())
    }
}
