//! Finds topics in the cluster, and reads their descriptions.

use anyhow::Result;
use proto::{
    Topic,
    admin::{DescribeTopicRequest, DescribeTopicResponse, ListTopicsRequest, TopicInfo},
    v2::{MessageType, Permission},
};

use crate::{admin::session::Session, failure::Failure};

/// The description, with the error of any broker group left in it.
pub(super) async fn describe_partly(
    session: &Session,
    topic: &Topic,
) -> Result<DescribeTopicResponse, Failure> {
    let request = DescribeTopicRequest { topic: topic.to_string() };
    session.partial(request).await
}

pub(crate) async fn describe(
    session: &Session,
    topic: &Topic,
) -> Result<DescribeTopicResponse, Failure> {
    let response = describe_partly(session, topic).await?;
    Failure::of(response.error.clone())?;
    Ok(response)
}

/// The names of all topics, sorted.
pub(crate) async fn names(session: &Session) -> Result<Vec<String>> {
    let mut names: Vec<String> =
        topics(session).await?.iter().map(|topic| name(topic).to_owned()).collect();
    names.sort_unstable();
    Ok(names)
}

pub(crate) async fn topics(session: &Session) -> Result<Vec<TopicInfo>, Failure> {
    Ok(session.call(ListTopicsRequest {}).await?.topics)
}

/// The topic, if it exists. An unresponsive broker is an error only if no other broker has the
/// topic.
pub(crate) async fn find(session: &Session, topic: &Topic) -> Result<Option<TopicInfo>, Failure> {
    let mut session = session.clone();
    session.scope.topic = Some(topic.clone());
    let response = session.partial(ListTopicsRequest {}).await?;
    let found = response.topics.into_iter().find(|known| name(known) == topic.as_str());
    if found.is_none() {
        Failure::of(response.error)?;
    }
    Ok(found)
}

pub(crate) fn has_type(topic: &TopicInfo, kind: MessageType) -> bool {
    topic.config.as_ref().is_some_and(|config| config.accepts.contains(&kind.into()))
}

pub(crate) fn name(topic: &TopicInfo) -> &str {
    topic.config.as_ref().map_or("", |config| &config.topic)
}

pub(crate) fn permission_name(number: i32) -> String {
    Permission::try_from(number)
        .map_or_else(|_| number.to_string(), |permission| permission.as_str_name().to_owned())
}
