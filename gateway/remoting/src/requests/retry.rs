//! Send-back of a message that a consumer failed to consume.

use gateway_core::status::remoting::Rejection;
use proto::{
    ConsumerGroup,
    acl::Actions,
    classic::{SendBack, request::Operation},
    remoting::Ticket,
    users::Permission,
};

use super::tickets::{authorize_found, locate_by_any_id, not_found};
use crate::call::{Call, Outcome, on_topic, success, wire};

pub(crate) async fn send_back(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("group")?;
    let member = Permission::group(group.as_str(), Actions::SUB);
    call.authorize("SendMessageBack", [member.clone()])?;
    let broker = call.broker_group().await?;
    let ticket = call.required("offset")?;
    // `originTopic` is no help: it names the first topic even for a retried message.
    let found = locate_by_any_id(call, &broker, ticket, call.text("originMsgId")).await?;
    let Some((queue, Some(offset))) = found else {
        let missing = Rejection::invalid("the message has expired, or was never stored here");
        return Err(not_found(call, missing));
    };
    authorize_found(call, "SendMessageBack", [member, on_topic(&queue.topic, Actions::SUB)])?;
    let back = SendBack {
        group: group.to_string(),
        queue: wire(&queue),
        offset,
        delay_level: call.optional("delayLevel")?.unwrap_or_default(),
        max_reconsume_times: call.optional("maxReconsumeTimes")?,
        nonce: rand::random::<u128>().to_be_bytes().to_vec().into(),
        origin_message_id: Ticket::message_id(call.store_host(&broker), ticket),
    };
    call.at(&broker, Operation::SendBack(back)).await?;
    Ok(success())
}
