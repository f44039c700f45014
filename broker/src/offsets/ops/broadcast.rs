//! Resets of broadcasting consumers, which keep their own offsets.

use proto::{
    ConsumerGroup, QueueId, QueueOffset, Topic,
    classic::{Client, Frame, push::Content},
    remoting::{
        self,
        json::{MessageQueue, offset_table},
    },
};

use crate::{
    Error,
    clients::ops::classic_registry::{broadcasts, consumer},
    engine::{Broker, commands::outcome::QueueReset},
    offsets::commands::ResetTo,
};

const RESET_CONSUMER_CLIENT_OFFSET: i32 = 220;

impl Broker {
    /// Sends the new offsets to the group's connected members. Returns `None` and sends nothing
    /// unless the group has members and all of them broadcast.
    pub(super) async fn reset_broadcasting(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        targets: &[(QueueId, ResetTo)],
    ) -> Result<Option<Vec<QueueReset>>, Error> {
        let broadcasts = |client: &Client| consumer(client, group.as_str()).is_some_and(broadcasts);
        let members = self.classic_consumers(group.as_str()).await?;
        if members.is_empty() || !members.iter().all(|client| broadcasts(client)) {
            return Ok(None);
        }
        let mut resets = Vec::with_capacity(targets.len());
        for &(queue, target) in targets {
            let held = self.view.queue(topic, queue)?;
            let to = match target {
                ResetTo::Begin => held.start,
                ResetTo::End => held.end,
                ResetTo::Offset(offset) => offset.clamp(held.start, held.end),
            };
            resets.push(QueueReset { queue, from: QueueOffset(0), to, ended: 0 });
        }
        let name = remoting::topic_name(topic.as_str());
        let table = offset_table(resets.iter().map(|reset| {
            let (broker_name, topic) = (self.name().to_string(), name.to_owned());
            (MessageQueue { broker_name, queue_id: reset.queue.0, topic }, reset.to.0.into())
        }));
        let fields =
            [("topic", name), ("group", group.as_str()), ("timestamp", "0"), ("isForce", "true")];
        let request = Frame {
            code: RESET_CONSUMER_CLIENT_OFFSET,
            remark: String::new(),
            fields: fields.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            body: table.into(),
        };
        self.classic.push_to_members(group.as_str(), &Content::Request(request));
        Ok(Some(resets))
    }
}
