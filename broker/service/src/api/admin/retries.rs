//! The admin RPCs that skip retries and redrive dead letters.

use proto::admin::{
    self, RedriveDeadLettersRequest, RedriveDeadLettersResponse, SkipRetriesRequest,
    SkipRetriesResponse, TimerPlace,
};
use proto::{QueueOffset, Timestamp};

use super::local::deadline;
use crate::machine::TimerId;
use crate::operations::Broker;
use crate::operations::dead_letters::skip_retries::{RetryCursor, RetrySearch};
use crate::replica::Error;

pub(super) async fn redrive(
    broker: &Broker,
    request: RedriveDeadLettersRequest,
) -> Result<RedriveDeadLettersResponse, Error> {
    let RedriveDeadLettersRequest { group, max, only_group } = request;
    let group_only = !only_group.is_empty();
    let group = if group_only { only_group } else { group };

    let (count, others) =
        broker.dead_letters.redrive(&group.parse()?, group_only, max, deadline()).await?;
    let other_groups = others.iter().map(ToString::to_string).collect();
    Ok(RedriveDeadLettersResponse { error: None, count, other_groups })
}

pub(super) async fn skip(
    broker: &Broker,
    request: SkipRetriesRequest,
) -> Result<SkipRetriesResponse, Error> {
    let search = RetrySearch {
        group: request.group.parse()?,
        topic: request.topic.parse()?,
        dry_run: request.dry_run,
    };
    let from = request.from.map_or(RetryCursor::START, from_wire);
    let found = broker.dead_letters.skip_retries(&search, from, deadline()).await?;

    let page = admin::RetryPage {
        broker_name: broker.name().to_string(),
        waiting: found.waiting,
        due: found.due,
        next: found.next.map(to_wire),
        can_skip: true,
    };

    let mut response = SkipRetriesResponse::default();
    response.pages.push(page);
    Ok(response)
}

fn from_wire(cursor: admin::RetryCursor) -> RetryCursor {
    match cursor.timer {
        Some(TimerPlace { due_ms, number }) => {
            RetryCursor::Timer(TimerId { due: Timestamp(due_ms), number })
        }
        None => RetryCursor::Offset(QueueOffset(cursor.offset)),
    }
}

fn to_wire(cursor: RetryCursor) -> admin::RetryCursor {
    let mut wire = admin::RetryCursor::default();
    match cursor {
        RetryCursor::Timer(TimerId { due, number }) => {
            wire.timer = Some(TimerPlace { due_ms: due.0, number });
        }
        RetryCursor::Offset(offset) => wire.offset = offset.0,
    }
    wire
}
