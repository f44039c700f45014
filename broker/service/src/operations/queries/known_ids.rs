//! Tells which of many message ids a topic has.

use std::sync::Arc;
use std::time::Instant;

use gateway_core::run_blocking;
use proto::Topic;
use proto::encoded_message::borrowed::BorrowedMessage;

use super::{QueryOps, query::MessageQuery};
use crate::machine::MessageRef;
use crate::operations::messages::id_hash;
use crate::replica::Error;

/// Messages that are read for one id. Others have the same hash only by chance.
const CANDIDATES: usize = 4;

impl QueryOps {
    /// The positions of the ids that a message on the replicas has. Linearizable.
    pub(crate) async fn known_ids(
        self: &Arc<Self>,
        topic: Topic,
        ids: Vec<(u32, String)>,
        deadline: Instant,
    ) -> Result<Vec<u32>, Error> {
        self.replica.catch_up(deadline).await?;
        if self.view.read(|state| state.stored_bytes(&topic)) == 0 {
            return Ok(Vec::new());
        }
        let ops = Arc::clone(self);
        run_blocking(move || {
            let mut known = Vec::new();
            for (position, id) in ids {
                if ops.has_id(&topic, id)? {
                    known.push(position);
                }
            }
            Ok(known)
        })
        .await
    }

    fn has_id(&self, topic: &Topic, id: String) -> Result<bool, Error> {
        let candidates = self.view.entries_by_key(topic, id_hash(&id), CANDIDATES)?;
        let question = MessageQuery::Id(id);
        for (queue, entry) in candidates {
            let read = || self.view.read_message(topic, MessageRef::new(queue, &entry));
            let Some(bytes) = self.view.fetching_blocking(read)? else { continue };
            if BorrowedMessage::read(&bytes).is_ok_and(|message| question.wants(&message)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
