//! The specifications of topics and consumer groups, across all broker groups.
//!
//! A change reads the stored parts from the leaders, computes the result, and gives the parts that
//! it names one new version. If several broker groups take part, each leader first checks its parts.
//! Then each stores them with one command. A broker group that fails in between takes the parts from
//! the others later.

mod copy;
mod group;
mod hidden_queues;
mod keys;
mod lagging;
mod layout;
mod leftovers;
mod order;
mod put_topic;
mod read;
mod topic;
mod trace_topic;
mod write;

use proto::admin::{AlterSpecRequest, AlterSpecResponse, Error};

use self::write::Mode;
use super::{AdminFanout, fanout::rejected};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn alter(
        &self,
        caller: &Caller,
        request: AlterSpecRequest,
    ) -> Result<AlterSpecResponse, Error> {
        let mode = Mode {
            dry_run: request.dry_run,
            create_only: request.create_only,
            update_only: request.update_only,
            hide_unread: request.hide_unread,
        };
        match (request.topic, request.group, request.parts) {
            (Some(topic), None, None) if !request.reassign_to.is_empty() => {
                self.reassign(caller, topic, &request.reassign_to, mode).await
            }
            _ if !request.reassign_to.is_empty() => {
                Err(rejected("only a topic can be reassigned".to_owned()))
            }
            (Some(topic), None, None) => self.alter_topic(caller, topic, mode).await,
            (None, Some(group), None) => self.alter_group(caller, group, mode).await,
            _ => Err(rejected("the request must have either a topic or a group".to_owned())),
        }
    }
}
