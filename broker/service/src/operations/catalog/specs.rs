//! Stores several parts of a specification with one command.

use std::time::Instant;

use bytes::Bytes;
use prost::Message as _;
use proto::Topic;
use proto::admin::{OtherHosts, TopicKeys, TopicOptions};

use super::{CatalogOps, topics::TopicSpec};
use crate::machine::{
    Command, PutGroupSpec, PutTopicSpec, PutWildcardGroup, QueueCounts, Route, RouteKeys,
    TopicConfig, writable_hosts,
};
use crate::replica::Error;

/// A larger description of a topic's other hosts is not stored. One of them that misses the change
/// then takes its queue count from the placement, and keeps its options.
const OTHER_HOSTS_BYTES: usize = u16::MAX as usize;

/// The command for a topic or a consumer group.
#[derive(Debug, Clone)]
pub enum PutSpec {
    Topic(PutTopicSpec),
    /// With the `lite.sub.wildcard` of its attributes.
    Group {
        put: PutGroupSpec,
        wildcard: Option<String>,
    },
}

impl CatalogOps {
    /// Validates a topic's route. `options` are changes.
    pub(crate) fn route_part(
        &self,
        spec: &TopicSpec,
        counts: QueueCounts,
        options: TopicOptions,
        other_hosts: Option<&OtherHosts>,
        keys: Option<&TopicKeys>,
    ) -> Result<Route, Error> {
        let other_hosts = other_hosts.filter(|hosts| hosts.encoded_len() <= OTHER_HOSTS_BYTES);
        let config = self.topic_config(spec)?;
        Ok(Route {
            keys: keys.map(|keys| self.route_keys(&spec.topic, &config, keys)).transpose()?,
            config,
            counts,
            options: self.changed_topic_options(&spec.topic, options)?,
            other_hosts: other_hosts.map_or(Bytes::new(), |hosts| hosts.encode_to_vec().into()),
        })
    }

    fn route_keys(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        keys: &TopicKeys,
    ) -> Result<RouteKeys, Error> {
        let placement = keys.placement.as_ref();
        let fits = placement.is_some_and(|placement| {
            placement.is_valid() && placement.queues == writable_hosts(config)
        });
        if !fits {
            return Err(Error::BadSetting { field: "keys", why: "must fit the writable queues" });
        }

        let mut keys = keys.clone();
        if let Some(settings) = &mut keys.deduplication {
            // A request that leaves this setting out must not change it.
            let stored = self.view.read(|state| {
                state.catalog.placement_history(topic)?.deduplication()?.refuse_conflicts
            });
            settings.refuse_conflicts = settings.refuse_conflicts.or(stored);
        }

        Ok(RouteKeys { broker: self.replica.name().clone(), encoded: keys.encode_to_vec().into() })
    }

    /// The command with the parts that it would store now; `None` if there are none.
    pub fn check_spec(&self, put: PutSpec) -> Result<Option<PutSpec>, Error> {
        Ok(match put {
            PutSpec::Topic(put) => {
                let put = self.view.read(|state| state.check_topic_spec(put))?;
                (!put.is_empty()).then_some(PutSpec::Topic(put))
            }
            PutSpec::Group { put, wildcard } => {
                let put = self.view.read(|state| state.check_group_spec(put))?;
                let wildcard = wildcard.filter(|_| put.attributes.is_some());
                (!put.is_empty()).then_some(PutSpec::Group { put, wildcard })
            }
        })
    }

    pub async fn put_spec(&self, put: PutSpec, deadline: Instant) -> Result<(), Error> {
        match put {
            PutSpec::Topic(put) => {
                let topic = put.topic.clone();
                let is_copy = put.is_copy;
                let retention = put
                    .retention
                    .as_ref()
                    .map(|retention| (retention.value.ms, retention.value.bytes));
                self.replica.administer(&Command::PutTopicSpec(put.into()), deadline).await?;
                tracing::info!(%topic, is_copy, "topic set");
                if let Some((ms, bytes)) = retention {
                    tracing::info!(%topic, ms, bytes, "retention set");
                }
            }
            PutSpec::Group { put, wildcard } => {
                let group = put.group.clone();
                let is_copy = put.is_copy;
                let spec = Box::new(put);
                let command = match wildcard {
                    Some(wildcard) => {
                        Command::PutWildcardGroup(PutWildcardGroup { spec, wildcard })
                    }
                    None => Command::PutGroupSpec(spec),
                };
                self.replica.administer(&command, deadline).await?;
                tracing::info!(%group, is_copy, "consumer group set");
            }
        }
        Ok(())
    }
}
