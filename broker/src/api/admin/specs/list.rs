//! Lists the stored parts of specifications.

use proto::admin::{ListSpecsRequest, ListSpecsResponse, SpecListing};
use proto::{BrokerName, ConsumerGroup, Topic, queues::is_internal};

use crate::api::admin::{groups, lite, local::deadline, queues, topics};
use crate::machine::{Attributes, State, TopicState};
use crate::operations::Broker;
use crate::replica::Error;

pub(in crate::api::admin) async fn respond(
    broker: &Broker,
    request: ListSpecsRequest,
) -> Result<ListSpecsResponse, Error> {
    let mut response = ListSpecsResponse::default();
    response.listing = Some(list(broker, &request).await?);
    Ok(response)
}

/// Linearizable, and from one state.
pub(crate) async fn list(
    broker: &Broker,
    request: &ListSpecsRequest,
) -> Result<SpecListing, Error> {
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    let group = (!request.group.is_empty()).then(|| request.group.parse::<ConsumerGroup>());
    let group = group.transpose()?;
    broker.replica.catch_up(deadline()).await?;
    let is_wanted = |topic: &&TopicState| {
        let mut hosts = topic.config().placement.iter().map(|(host, _)| host.as_str());
        request.placed_on.is_empty()
            || !is_internal(topic.name()) && hosts.any(|host| host == request.placed_on)
    };
    let mut listing = SpecListing::default();
    broker.view().read(|state| {
        listing.feature_level = state.level();
        if topic.is_none() && group.is_none() {
            listing.groups_stamp = Some(state.groups_stamp());
        }
        listing.stamp = (!request.placed_on.is_empty()).then(|| state.specs_stamp());
        if listing.stamp.is_some() && listing.stamp == request.known_stamp {
            return;
        }
        let named = topic.iter().filter(|_| !request.all_topics).filter_map(|it| state.topic(it));
        let all = request.all_topics.then(|| state.topics()).into_iter().flatten();
        for topic in named.chain(all).filter(is_wanted) {
            add_topic(&mut listing, state, broker.name(), topic);
        }
        let named = group.iter().filter(|_| !request.all_groups);
        let all = request.all_groups.then(|| state.groups()).into_iter().flatten();
        for group in named.chain(all.map(|(name, _)| name)) {
            add_group(&mut listing, state, group);
        }
    });
    Ok(listing)
}

fn add_topic(listing: &mut SpecListing, state: &State, own: &BrokerName, topic: &TopicState) {
    let name = topic.name();
    listing.topics.push(topics::topic_info(state, name, topic.config()));
    listing.queues.push(queues::queue_config(state, own, topic));
    let id = state.catalog.topics.id(name).expect("it was found");
    if let Some(hosts) = state.catalog.other_hosts.get(id.0) {
        listing.other_hosts.insert(name.to_string(), hosts.clone());
    }
    if let Some((version, values)) = state.catalog.lite.topics.get(&id) {
        listing.attributes.push(lite::to_wire(*version, Attributes::Topic(name.clone(), *values)));
    }
}

fn add_group(listing: &mut SpecListing, state: &State, group: &ConsumerGroup) {
    let catalog = &state.catalog;
    let Some(config) = state.group(group).filter(|_| !catalog.is_deleted_group(group)) else {
        return;
    };
    listing.groups.push(groups::to_wire(state, group, config.clone()));
    listing.options.extend(catalog.options_of_group(group).cloned());
    if let Some(known) = catalog.lite_group(group) {
        let attributes = Attributes::Group(group.clone(), known.attributes.clone());
        listing.attributes.push(lite::to_wire(known.version, attributes));
    }
}
