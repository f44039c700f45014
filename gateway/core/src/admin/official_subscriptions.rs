//! Subscriptions in the form of RocketMQ's `ListSubscription` and `DescribeSubscription`.

use proto::{
    ConsumerGroup, Timestamp, Topic,
    admin::{GroupSubscription, SubscriptionMember},
    v2::{
        ClientInfo, MessageModel, SubscriptionInfo,
        describe_subscription_response::ClientSubscriptionInfo,
    },
};

/// The subscription as a whole. If its members disagree, it has the filter of one of them.
pub(super) fn summary(subscription: &GroupSubscription) -> SubscriptionInfo {
    let latest = subscription.members.iter().max_by_key(|member| member.last_seen_ms);
    info(subscription, latest)
}

/// The subscription as each connected member has it.
pub(super) fn by_client(subscription: &GroupSubscription) -> Vec<ClientSubscriptionInfo> {
    let describe = |member: &SubscriptionMember| {
        let info = info(subscription, Some(member));
        let client = ClientInfo {
            client_id: member.client_id.clone(),
            version: member.version.clone(),
            language: member.language.clone(),
            hostname: String::new(),
            egress_ip: member.address.clone(),
            message_model: info.message_model,
        };
        ClientSubscriptionInfo { client_info: Some(client), subscription_info: Some(info) }
    };
    subscription.members.iter().map(describe).collect()
}

fn info(subscription: &GroupSubscription, member: Option<&SubscriptionMember>) -> SubscriptionInfo {
    let model = match member {
        Some(member) if member.is_broadcasting => MessageModel::Broadcasting,
        _ if subscription.is_lite => MessageModel::LiteSelective,
        _ => MessageModel::Clustering,
    };
    let group = subscription.group.parse::<ConsumerGroup>().ok();
    let topic = subscription.topic.parse::<Topic>().ok();
    let last_seen = member.and_then(|member| member.last_seen_ms).map(Timestamp);

    SubscriptionInfo {
        group: group.as_ref().map(ConsumerGroup::to_resource),
        topic: topic.as_ref().map(Topic::to_resource),
        expression: member.and_then(|member| member.filter.clone()),
        online: member.is_some(),
        last_update_timestamp: last_seen.map(Into::into),
        message_model: model.into(),
        subscription_consistency: !subscription.has_conflict,
    }
}
