//! A producer's commit or rollback of a transaction.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use gateway_core::status::remoting::Rejection;
use proto::{
    BrokerName, Queue,
    acl::Actions,
    classic::{EndTransaction, request::Operation},
    remoting::Ticket,
};

use super::tickets::{authorize_found, locate_by_any_id, locate_by_key, not_found};
use crate::call::{Call, Outcome, on_topic, success};

/// The request is one-way, so no client repeats it: it is held through a failover.
const END_TIMEOUT: Duration = Duration::from_secs(15);
const TRANSACTION_COMMIT_TYPE: i32 = 8;
const TRANSACTION_ROLLBACK_TYPE: i32 = 12;

pub(crate) async fn end(call: &mut Call) -> Outcome {
    call.authorize("EndTransaction", [])?;
    let resolution: i32 = call.required("commitOrRollback")?;
    if resolution != TRANSACTION_COMMIT_TYPE && resolution != TRANSACTION_ROLLBACK_TYPE {
        return Ok(success());
    }
    call.set_timeout(END_TIMEOUT);
    let ticket = call.required("commitLogOffset")?;
    let found = find(call, ticket).await?;
    let (Some(Ticket::Half(number)), Some((broker, queue))) = (Ticket::from_bits(ticket), found)
    else {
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

/// The broker group and the queue of the half message. That is the group which the producer names,
/// unless an access point has placed the message elsewhere. Only a unique key can tell.
async fn find(call: &Call, ticket: u64) -> Result<Option<(BrokerName, Queue)>, Rejection> {
    let named = call.broker_group().await?;
    let id = call.text("msgId");
    let mut others = call.server.leaders.view().groups();
    others.retain(|group| *group != named);
    let key = [call.text("transactionId"), id].into_iter().find(|key| !key.is_empty());
    if let Some(key) = key.filter(|_| !others.is_empty()) {
        let at = |group: BrokerName| async move {
            let found = locate_by_key(call, &group, ticket, key).await?;
            Ok::<_, Rejection>(found.map(|(queue, _)| (group, queue)))
        };
        if let Some(found) = at(named.clone()).await? {
            return Ok(Some(found));
        }
        // A broker group that is down leaves the transaction to its check.
        others.retain(|group| call.server.leaders.is_available(group));
        let mut searches: FuturesUnordered<_> = others.into_iter().map(at).collect();
        while let Some(result) = searches.next().await {
            if let Ok(Some(found)) = result {
                return Ok(Some(found));
            }
        }
    }
    let found = locate_by_any_id(call, &named, ticket, id).await?;
    Ok(found.map(|(queue, _)| (named, queue)))
}
