//! The start position of a new consumer group.

use std::time::SystemTime;

use proto::{Timestamp, clock, v2};

use super::offsets;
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
    let (policy, time) = match start_from {
        StartFrom::Server => return Ok(()),
        StartFrom::First => (v2::QueryOffsetPolicy::Beginning, None),
        StartFrom::Last => (v2::QueryOffsetPolicy::End, None),
        StartFrom::Time(time) => {
            let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            (v2::QueryOffsetPolicy::Timestamp, Some(Timestamp(clock::millis(since))))
        }
    };
    let route = client.route(topic).await?;
    for placed in route.readable(topic)? {
        match offsets::get(client, group, placed).await {
            Ok(_) => continue,
            Err(error) if error.code() == Some(Code::OffsetNotFound) => {}
            Err(error) => return Err(error),
        }
        let offset = offsets::query(client, placed, policy, time).await?;
        offsets::update(client, group, placed, offset).await?;
    }
    Ok(())
}
