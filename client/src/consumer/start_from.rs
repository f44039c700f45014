//! The start position of a new consumer group.

use std::time::SystemTime;

use super::offsets::{self, InitialOffset};
use crate::{Code, Error, client::Client};

/// Where a new consumer group starts. A group that has consumed before resumes at its offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartFrom {
    /// The server's default. In RaftMQ that is the first retained message.
    #[default]
    Server,
    /// The first retained message.
    First,
    /// The end of the queue: only new messages are read.
    Last,
    /// The first message stored at or after this time.
    Time(SystemTime),
}

/// Commits the start position in every queue of the topic where the group has no offset. Members
/// may do so concurrently, because a commit never decreases an offset.
///
/// Fails if the server lacks the offset RPCs, as RocketMQ's proxy does.
pub(super) async fn apply(
    client: &Client,
    group: &str,
    topic: &str,
    start_from: StartFrom,
) -> Result<(), Error> {
    let position = match start_from {
        StartFrom::Server => return Ok(()),
        StartFrom::First => InitialOffset::First,
        StartFrom::Last => InitialOffset::Last,
        StartFrom::Time(time) => InitialOffset::Time(time),
    };
    let route = client.route(topic).await?;
    for routed in route.readable(topic)? {
        match offsets::get(client, group, routed).await {
            Ok(_) => continue,
            Err(error) if error.code() == Some(Code::OffsetNotFound) => {}
            Err(error) => return Err(error),
        }
        let offset = offsets::query(client, routed, position).await?;
        offsets::update(client, group, routed, offset).await?;
    }
    Ok(())
}
