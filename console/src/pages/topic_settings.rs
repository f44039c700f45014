//! A topic's tracing, its `expire_unread`, and its deduplication, which explains why an acknowledged
//! send may have left no message.

use minijinja::{Value, context};
use proto::{
    Topic,
    acl::Actions,
    admin::{ListSpecsRequest, TopicSpec},
    queues::is_internal,
    trace,
    users::Permission,
};

use crate::api::{Api, Coverage};

/// For the template. What is unknown or does not apply is `None`.
#[derive(Default)]
pub(super) struct TopicSettings {
    pub(super) deduplication: Option<Value>,
    pub(super) is_traced: Option<bool>,
    pub(super) expires_unread: bool,
}

pub(super) async fn read(api: &Api, topic: &str) -> TopicSettings {
    let Ok(name) = topic.parse::<Topic>() else { return TopicSettings::default() };

    let request = ListSpecsRequest { topic: topic.to_owned(), ..Default::default() };
    let actions = Actions::GET.or(Actions::CREATE).or(Actions::UPDATE);
    let permission = Permission::topic(topic, actions);
    let (listed, coverage) = api.read_optional(&permission, request).await;

    let spec = listed.topics.iter().find(|spec| spec.topic == topic);
    let expires_unread = spec.is_some_and(TopicSpec::expires_unread);
    if is_internal(&name) {
        return TopicSettings { expires_unread, ..TopicSettings::default() };
    }

    // The other settings are equal in all broker groups of the topic, so one response is enough.
    let Some(spec) = spec else {
        let unknown = (coverage != Coverage::Complete).then(|| context! { is_unknown => true });
        return TopicSettings { deduplication: unknown, is_traced: None, expires_unread };
    };

    TopicSettings {
        deduplication: deduplication(spec),
        is_traced: Some(trace::is_traced(spec)),
        expires_unread,
    }
}

fn deduplication(spec: &TopicSpec) -> Option<Value> {
    if spec.dedup_key().is_empty() {
        return None;
    }

    Some(context! {
        key => spec.dedup_key(),
        window => spec.dedup_window_ms(),
        refuses_conflicts => spec.dedup_refuse_conflicts(),
    })
}
