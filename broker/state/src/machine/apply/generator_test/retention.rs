//! Generates the commands about unread messages and gaps in the log.

use commitlog::position::LogOffset;
use proto::Timestamp;
use rand::RngExt;

use super::Generator;
use crate::machine::apply::table::Command;
use crate::machine::catalog::{AddSubscriptions, Subscribe};
use crate::machine::retention::{
    Expire, ExpireUnread, ForgetTopic, KeepUnread, RecordActivity, ReleaseSegments,
};

impl Generator<'_> {
    pub(super) fn retention(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();
        let time = Timestamp(self.u64(self.state.log_time().0));

        match self.random.random_range(0..5) {
            0 => {
                let below = LogOffset(self.u64(self.state.floor().0 + self.state.segment()));
                Command::ReleaseSegments(ReleaseSegments { below })
            }
            1 => {
                let queue = self.queue(&topic);
                let to = self.offset(&topic, queue);
                let unread = vec![(group, self.u64(1)); 2];
                Command::ExpireUnread(ExpireUnread { expire: Expire { topic, queue, to }, unread })
            }
            2 => {
                let subscribe = Subscribe { group, topic, since: time };
                Command::KeepUnread(KeepUnread(AddSubscriptions(vec![subscribe])))
            }
            3 => Command::ForgetTopic(ForgetTopic { group, topic }),
            _ => Command::RecordActivity(RecordActivity { groups: vec![(group, time); 2] }),
        }
    }
}
