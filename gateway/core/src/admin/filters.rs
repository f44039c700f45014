//! Removes from listings what their caller may not see.

use proto::{
    acl::{Actions, HIDDEN_GROUP},
    admin, trace,
    users::Permission,
};

use crate::auth::Access;

/// Any of these on a topic or consumer group makes it appear in listings.
const VISIBLE: Actions = Actions::LIST.or(Actions::GET).or(Actions::CREATE).or(Actions::UPDATE);

fn sees_topic(access: &Access, name: &str) -> bool {
    access.may(&Permission::topic(name, VISIBLE))
}

fn sees_group(access: &Access, name: &str) -> bool {
    access.may(&Permission::group(name, VISIBLE))
}

/// Whether the caller may learn what a consumer group does with a topic.
fn follows_group(access: &Access, name: &str) -> bool {
    access.may(&Permission::group(name, Actions::GET))
}

/// Whether this node merges the leaders' responses, for which it needs them whole.
fn is_access_point(access: &Access) -> bool {
    access.enforced_user().is_some()
}

/// For the items that the caller needs, whichever consumer group they belong to.
fn hide_names<'a>(groups: impl Iterator<Item = &'a mut String>, access: &Access) {
    if !is_access_point(access) {
        return;
    }
    for group in groups.filter(|group| !group.is_empty() && !follows_group(access, group)) {
        HIDDEN_GROUP.clone_into(group);
    }
}

pub(super) fn topics(list: &mut admin::ListTopicsResponse, access: &Access) {
    list.topics.retain(|info| {
        info.config.as_ref().is_some_and(|config| sees_topic(access, &config.topic))
    });
}

pub(super) fn specs(list: &mut admin::ListSpecsResponse, access: &Access) {
    list.topics.retain(|spec| sees_topic(access, &spec.topic));
    list.groups.retain(|spec| sees_group(access, &spec.group));
    list.lagging.retain(|item| match item.kind() {
        _ if item.is_quota => access.may(&Permission::cluster(Actions::GET)),
        admin::LimitedKind::Topic => sees_topic(access, &item.name),
        _ => sees_group(access, &item.name),
    });
    if let Some(listing) = &mut list.listing {
        listing.topics.retain(|info| {
            info.config.as_ref().is_some_and(|config| sees_topic(access, &config.topic))
        });
        listing.queues.retain(|config| sees_topic(access, &config.topic));
        listing.other_hosts.retain(|topic, _| sees_topic(access, topic));
        listing.groups.retain(|config| sees_group(access, &config.group));
        listing.options.retain(|options| sees_group(access, &options.group));
        listing.first_reads.retain(|group, _| sees_group(access, group));
        listing.tombstones.retain(|tombstone| match tombstone.kind() {
            admin::LimitedKind::Topic => sees_topic(access, &tombstone.name),
            _ => sees_group(access, &tombstone.name),
        });
        listing.attributes.retain(|attributes| match attributes.kind() {
            admin::LimitedKind::Topic => sees_topic(access, &attributes.name),
            _ => sees_group(access, &attributes.name),
        });
    }
}

pub(super) fn queue_configs(list: &mut admin::ListQueueConfigsResponse, access: &Access) {
    list.queues.retain(|config| sees_topic(access, &config.topic));
}

pub(super) fn groups(list: &mut admin::ListGroupsResponse, access: &Access) {
    list.groups.retain(|config| sees_group(access, &config.group));
}

pub(super) fn group_options(list: &mut admin::ListGroupOptionsResponse, access: &Access) {
    list.options.retain(|options| sees_group(access, &options.group));
}

pub(super) fn stats(list: &mut admin::ListStatsResponse, access: &Access) {
    // As for DescribeTopic and GroupProgress.
    let describe = Actions::GET.or(Actions::CREATE).or(Actions::UPDATE);
    list.topics.retain(|topic| access.may(&Permission::topic(&topic.topic, describe)));
    list.groups.retain(|group| follows_group(access, &group.group));
    list.refused_topics.retain(|topic| access.may(&Permission::topic(topic, describe)));

    for topic in &mut list.topics {
        hide_consumer_groups(topic, access);
    }
}

/// Leaves the size of each hold, and the fact of a refusal.
fn hide_consumer_groups(topic: &mut admin::TopicStats, access: &Access) {
    for hold in &mut topic.holds {
        if !follows_group(access, &hold.group) {
            hold.group.clear();
            hold.last_active_ms = None;
            hold.has_members = false;
        }
    }

    // A producer gets the text with each refused send.
    let may_read_reason = || {
        access.may(&Permission::topic(&topic.topic, Actions::PUB))
            || access.may(&Permission::cluster(Actions::GET))
    };
    if topic.refusal.is_some() && !may_read_reason() {
        topic.refusal = Some(admin::SendRefusal::default());
    }
}

pub(super) fn subscriptions(list: &mut admin::ListSubscriptionsResponse, access: &Access) {
    list.subscriptions.retain(|subscription| follows_group(access, &subscription.group));
}

pub(super) fn tracks(list: &mut admin::TrackMessageResponse, access: &Access) {
    list.tracks.retain(|track| follows_group(access, &track.group));
}

pub(super) fn retry_tracks(list: &mut admin::TrackRetriesResponse, access: &Access) {
    list.tracks.retain(|track| follows_group(access, &track.group));
}

pub(super) fn traces(timeline: &mut admin::QueryTracesResponse, access: &Access) {
    if is_access_point(access) {
        trace::hide_consumers(&mut timeline.events, |group| follows_group(access, group));
    }
}

pub(super) fn scanned(list: &mut admin::ScanMessagesResponse, access: &Access) {
    hide_names(list.messages.iter_mut().map(|message| &mut message.only_for_group), access);
}

pub(super) fn handovers(list: &mut admin::ListHandoversResponse, access: &Access) {
    hide_names(list.held.iter_mut().map(|queue| &mut queue.group), access);
    hide_names(list.backlogs.iter_mut().map(|backlog| &mut backlog.group), access);
}

pub(super) fn deletion_counts(list: &mut admin::PreviewDeletionResponse, access: &Access) {
    hide_readers(list.counts.iter_mut(), access);
}

pub(super) fn plan(plan: &mut admin::PlanOperationResponse, access: &Access) {
    hide_in_outcomes(&mut plan.outcomes, access);
}

pub(super) fn applied(applied: &mut admin::ApplyOperationResponse, access: &Access) {
    hide_in_outcomes(&mut applied.outcomes, access);
}

fn hide_in_outcomes(outcomes: &mut [admin::Outcome], access: &Access) {
    for admin::Outcome { effects, staying, .. } in outcomes {
        // Its caller has named that consumer group, or has a permission on the cluster.
        let effects =
            effects.iter_mut().filter(|item| item.kind() != admin::message_count::Kind::Resent);
        hide_readers(effects.chain(staying), access);
    }
}

fn hide_readers<'a>(counts: impl Iterator<Item = &'a mut admin::MessageCount>, access: &Access) {
    // The owner of a consumer group may have Update or Delete on it alone.
    let owning = Actions::DELETE.or(Actions::UPDATE);
    let is_hidden = |group: &&mut String| !access.may(&Permission::group(group.as_str(), owning));
    hide_names(counts.map(|item| &mut item.group).filter(is_hidden), access);
}

pub(super) fn replicas(list: &mut admin::DescribeReplicasResponse, access: &Access) {
    if access.may(&Permission::cluster(Actions::GET)) {
        return;
    }
    list.groups.iter_mut().for_each(hide_settings);
}

pub(super) fn connections(list: &mut admin::ListConnectionsResponse, access: &Access) {
    if access.may(&Permission::cluster(Actions::GET)) {
        return;
    }
    list.conflicts.clear();
    list.connections.retain_mut(|client| {
        client.topics.retain(|topic, _| sees_topic(access, topic));
        if client.group.is_empty() {
            !client.topics.is_empty()
        } else {
            sees_group(access, &client.group)
        }
    });
}

/// Leaves the builds, which any user may see.
fn hide_settings(group: &mut admin::ReplicaComparison) {
    group.differences.retain(|difference| difference.setting.is_empty());
    for replica in group.replicas.iter_mut().filter(|replica| !replica.settings.is_empty()) {
        replica.settings.clear();
        replica.problem = "that needs the permission Get on the cluster".to_owned();
    }
}
