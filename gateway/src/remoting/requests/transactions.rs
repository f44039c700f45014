//! A producer's commit or rollback of a transaction.

use std::time::Duration;

use proto::{
    acl::Actions,
    classic::{EndTransaction, request::Operation},
    remoting::Ticket,
};

use super::tickets::{authorize_found, locate_by_any_id, not_found};
use crate::{
    remoting::call::{Call, Outcome, on_topic, success},
    status::remoting::Rejection,
};

/// The request is one-way, so no client repeats it: it is held through a failover.
const END_TIMEOUT: Duration = Duration::from_secs(15);
const TRANSACTION_COMMIT_TYPE: i32 = 8;
const TRANSACTION_ROLLBACK_TYPE: i32 = 12;

pub(in crate::remoting) async fn end(call: &mut Call) -> Outcome {
    call.authorize("EndTransaction", [])?;
    let resolution: i32 = call.required("commitOrRollback")?;
    if resolution != TRANSACTION_COMMIT_TYPE && resolution != TRANSACTION_ROLLBACK_TYPE {
        return Ok(success());
    }
    call.set_timeout(END_TIMEOUT);
    let (broker, ticket) = (call.broker_group().await?, call.required("commitLogOffset")?);
    let found = locate_by_any_id(call, &broker, ticket, call.text("msgId")).await?;
    let (Some(Ticket::Half(number)), Some((queue, _))) = (Ticket::from_bits(ticket), found) else {
        return Err(not_found(call, Rejection::invalid("no such transaction, or it has ended")));
    };
    authorize_found(call, "EndTransaction", [on_topic(&queue.topic, Actions::PUB)])?;
    let end = EndTransaction {
        topic: queue.topic.to_string(),
        number,
        commit: resolution == TRANSACTION_COMMIT_TYPE,
    };
    call.at(&broker, Operation::EndTransaction(end)).await?;
    Ok(success())
}
