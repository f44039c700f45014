//! Removes uploaded messages from the replicas, after a last verification of their object.

use futures::{FutureExt, StreamExt, stream};

use super::{CONCURRENT_OBJECTS, OBJECTS_PER_ROUND, TierOps};
use crate::machine::Command;
use crate::machine::tier::Object;
use crate::monitoring::tier::Activity;
use crate::replica::{Error, error::store};
use crate::store::TopicId;

impl TierOps {
    /// The next objects of a topic that are due to be offloaded.
    pub(super) fn due_offloads(&self, topic: TopicId) -> Result<Vec<Object>, Error> {
        let until = self.view.now().0.saturating_sub(self.tier.local_time_ms());
        self.view.read(|state| {
            let mut due = Vec::new();
            for number in
                (state.tier.cold(topic).end..state.tier.live(topic).end).take(OBJECTS_PER_ROUND)
            {
                let object = state.tier.object(topic, number).map_err(|error| store(&error))?;
                if until < object.record.last_time && !self.is_pressed(&object) {
                    break;
                }
                due.push(object);
            }
            Ok(due)
        })
    }

    fn is_pressed(&self, object: &Object) -> bool {
        object.record.first_time < self.tier.pressure().0
    }

    /// Whether an object must leave while the store is down. It was verified after its upload, and
    /// keeping it would soon stop the sends.
    pub(super) fn cannot_wait(&self, object: &Object) -> bool {
        self.is_pressed(object)
            && self.is_store_down()
            && self.tier.is_recorded_url()
            && !self.tier.is_wrong_store()
            && !self.tier.is_damaged(object)
    }

    pub(super) fn is_store_down(&self) -> bool {
        self.tier.metrics.status().problems.contains_key(&Activity::Check)
    }

    /// Returns whether more objects may be due.
    pub(super) async fn offload(&self, objects: Vec<Object>) -> Result<bool, Error> {
        let has_more = objects.len() == OBJECTS_PER_ROUND;
        let checks = stream::iter(objects).map(|object| {
            async move {
                let is_intact =
                    self.cannot_wait(&object) || self.tier.verify(&object, false).await?.is_none();
                Ok::<_, Error>((object, is_intact))
            }
            .boxed()
        });
        let mut checks = checks.buffered(CONCURRENT_OBJECTS);
        while let Some((object, is_intact)) = checks.next().await.transpose()? {
            if !is_intact || !self.commit(Command::Offload(object.id)).await? {
                return Ok(false);
            }
        }
        Ok(has_more)
    }
}
