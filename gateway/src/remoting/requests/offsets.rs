//! Offsets of consumer groups and of queues.

use proto::{
    ConsumerGroup,
    acl::Actions,
    classic::{self, Response, commit::Rewind, request::Operation},
    users::Permission,
};

use crate::{
    remoting::call::{Call, Outcome, on_topic, success, wire},
    status::remoting::{QUERY_NOT_FOUND, Rejection},
};

const READ: Actions = Actions::SUB.or(Actions::GET);

pub(in crate::remoting) async fn query(call: &mut Call) -> Outcome {
    let (group, queue): (ConsumerGroup, _) = (call.required("consumerGroup")?, call.queue()?);
    call.authorize(
        "QueryConsumerOffset",
        [Permission::group(group.as_str(), READ), on_topic(&queue.topic, READ)],
    )?;
    call.earlier_changes().await;
    let zero_if_young = call.text("setZeroIfNotFound") != "false";
    let query =
        classic::QueryOffset { group: group.to_string(), queue: wire(&queue), zero_if_young };
    match call.at_leader(Operation::QueryOffset(query)).await?.offset {
        Some(offset) => Ok(success().with("offset", offset)),
        None => {
            Err(Rejection::new(QUERY_NOT_FOUND, "the consumer group has no offset in this queue"))
        }
    }
}

/// An offset goes back only on purpose: after a seek, or by a tool while the group is offline. A
/// late commit from a queue's former owner changes nothing.
pub(in crate::remoting) async fn update(call: &mut Call) -> Outcome {
    let (group, queue): (ConsumerGroup, _) = (call.required("consumerGroup")?, call.queue()?);
    let on_group = Permission::group(group.as_str(), Actions::SUB.or(Actions::UPDATE));
    call.authorize("UpdateConsumerOffset", [on_group, on_topic(&queue.topic, READ)])?;
    // Clients send -1 for a queue of which they have consumed nothing.
    let Ok(offset) = u64::try_from(call.required::<i64>("commitOffset")?) else {
        return Ok(success());
    };
    let is_member = call.server.clients.is_member(call.connection.id, group.as_str());
    let key = (group, call.broker_group().await?, queue);
    let rewind = call.connection.cursor(&key, |cursor| {
        match cursor.rewound_from.take_if(|committed| offset != *committed) {
            Some(committed) if offset < committed => Rewind::Always,
            _ if is_member || cursor.last_pull.is_some() => Rewind::Never,
            _ => Rewind::IfIdle,
        }
    });
    if rewind == Rewind::Always {
        call.earlier_changes().await;
    }
    let (group, queue) = (key.0.to_string(), wire(&key.2));
    let commit = classic::Commit { group, queue, offset, rewind: rewind.into() };
    call.at(&key.1, Operation::Commit(commit)).await?;
    Ok(success())
}

pub(in crate::remoting) async fn min(call: &mut Call) -> Outcome {
    Ok(success().with("offset", bounds(call, None).await?.min_offset))
}

pub(in crate::remoting) async fn max(call: &mut Call) -> Outcome {
    Ok(success().with("offset", bounds(call, None).await?.max_offset))
}

/// The first offset stored at the time or later; for an upper boundary, the last one stored at the
/// time or earlier.
pub(in crate::remoting) async fn search(call: &mut Call) -> Outcome {
    let time = u64::try_from(call.required::<i64>("timestamp")?).unwrap_or_default();
    let upper = u64::from(call.text("boundaryType").eq_ignore_ascii_case("upper"));
    let found = bounds(call, Some(time + upper)).await?;
    Ok(success().with("offset", found.offset().saturating_sub(upper).max(found.min_offset)))
}

async fn bounds(call: &mut Call, time_ms: Option<u64>) -> Result<Response, Rejection> {
    let queue = call.queue()?;
    call.authorize("QueryOffset", [on_topic(&queue.topic, READ)])?;
    call.at_leader(Operation::Bounds(classic::Bounds { queue: wire(&queue), time_ms })).await
}
