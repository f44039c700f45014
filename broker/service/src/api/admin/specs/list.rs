//! Lists the stored parts of specifications.

use proto::admin::{ListSpecsRequest, ListSpecsResponse, SpecListing};
use proto::spec::StoredGroup;
use proto::{BrokerName, ConsumerGroup, Topic, queues::is_internal};

use crate::api::admin::{changes, groups, lite, local::deadline, queues, topics};
use crate::machine::{AttributeRecord, Attributes, QuotaTarget, SettingKey, State, TopicState};
use crate::operations::Broker;
use crate::replica::Error;

pub(in crate::api::admin) async fn respond(
    broker: &Broker,
    request: ListSpecsRequest,
) -> Result<ListSpecsResponse, Error> {
    Ok(ListSpecsResponse { listing: Some(list(broker, &request).await?), ..Default::default() })
}

/// Linearizable. The parts of each specification are from one state.
pub async fn list(broker: &Broker, request: &ListSpecsRequest) -> Result<SpecListing, Error> {
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    let group = (!request.group.is_empty()).then(|| request.group.parse::<ConsumerGroup>());
    let group = group.transpose()?;
    let client = (!request.quota_client.is_empty()).then(|| request.quota_client.parse());
    let client = client.transpose()?.map(QuotaTarget::Client);
    broker.replica.catch_up(deadline()).await?;

    // The stamps come first, so that they never cover a change that the listing lacks.
    let view = broker.view();
    let mut listing = SpecListing { feature_level: view.level(), ..Default::default() };
    let is_named = topic.is_some() || group.is_some() || client.is_some();
    if !is_named {
        listing.groups_stamp = Some(view.groups_stamp());
    }
    if !request.placed_on.is_empty() {
        let groups_stamp = listing.groups_stamp.unwrap_or_else(|| view.groups_stamp());
        listing.stamp = Some(view.specs_stamp(groups_stamp));
        if listing.stamp == request.known_stamp {
            return Ok(listing);
        }
    }

    if request.with_lagging {
        listing.tombstones = view.read(|state| state.catalog.tombstones.of_specs());
    }
    if request.with_lagging && request.all_groups {
        for (group, since) in view.subscription_times() {
            let first_read = listing.first_reads.entry(group.to_string()).or_insert(since.0);
            *first_read = since.0.min(*first_read);
        }
    }

    if request.with_quotas && is_named && !request.all_topics && !request.all_groups {
        let user = client.as_ref().map(|_| QuotaTarget::User(request.quota_client.clone()));
        let targets = [
            topic.clone().map(QuotaTarget::Topic),
            group.clone().map(QuotaTarget::Group),
            client,
            user,
        ];
        for (of, quota) in view.quotas_of(targets.into_iter().flatten()) {
            let version = view.setting_version(&SettingKey::quota(&of));
            listing.quotas.push(changes::quota(of, quota, version));
        }
    } else if request.with_quotas {
        for (of, quota, version) in view.versioned_quotas() {
            listing.quotas.push(changes::quota(of, quota, version));
        }
    }

    let is_wanted = |topic: &&TopicState| {
        let mut hosts = topic.config().placement.iter().map(|(host, _)| host.as_str());
        request.placed_on.is_empty()
            || !is_internal(topic.name()) && hosts.any(|host| host == request.placed_on)
    };
    let topics = if request.all_topics { view.topic_names() } else { Vec::from_iter(topic) };
    for name in &topics {
        view.read(|state| {
            if let Some(topic) = state.topic(name).filter(is_wanted) {
                add_topic(&mut listing, state, broker.name(), topic);
            }
        });
    }

    let groups = if request.all_groups { view.group_names() } else { Vec::from_iter(group) };
    for group in &groups {
        view.read(|state| add_group(&mut listing, state, group));
    }
    Ok(listing)
}

fn add_topic(listing: &mut SpecListing, state: &State, own: &BrokerName, topic: &TopicState) {
    let name = topic.name();
    let floor = state.catalog.topic_version_floor(name);
    let mut info = topics::topic_info(state, name, topic.config());
    info.retention_version = info.retention_version.max(floor);
    listing.topics.push(info);
    listing.queues.push(queues::queue_config(state, own, topic));
    let id = state.catalog.topics.id(name).expect("it was found");
    if let Some(hosts) = state.catalog.other_hosts.get(id.0) {
        listing.other_hosts.insert(name.to_string(), hosts.clone());
    }
    let stored = state.catalog.lite.topics.get(&id).copied();
    if let Some((version, values)) = stored.or_else(|| (floor > 0).then(Default::default)) {
        let attributes = Attributes::Topic(name.clone(), values);
        let record = AttributeRecord { version: version.max(floor), attributes, wildcard: None };
        listing.attributes.push(lite::to_wire(record));
    }
}

fn add_group(listing: &mut SpecListing, state: &State, group: &ConsumerGroup) {
    let catalog = &state.catalog;
    let Some(config) = state.group(group).filter(|_| !catalog.is_deleted_group(group)) else {
        return;
    };
    let floor = catalog.group_version_floor(group);
    let mut config = groups::to_wire(state, group, config.clone());
    config.version = config.version.max(floor);
    config.switch_version = config.switch_version.max(floor);
    listing.groups.push(config);

    let defaults = (floor > 0).then(|| StoredGroup::new(group.as_str()));
    let options =
        catalog.options_of_group(group).or(defaults.as_ref().map(|defaults| &defaults.options));
    if let Some(mut options) = options.cloned() {
        options.version = options.version.max(floor);
        listing.options.push(options);
    }
    let attributes =
        catalog.lite_group(group).map(|known| lite::to_wire(known.record(group.clone())));
    if let Some(mut attributes) = attributes.or(defaults.map(|defaults| defaults.attributes)) {
        attributes.version = attributes.version.max(floor);
        listing.attributes.push(attributes);
    }
}
