//! Removes uploaded messages from the replicas, after a last verification of their object.

use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use proto::clock::millis;

use super::{CONCURRENT_OBJECTS, OBJECTS_PER_ROUND, TierOps};
use crate::machine::Command;
use crate::machine::tier::Object;
use crate::monitoring::tier::Activity;
use crate::replica::{Error, error::store};
use crate::store::TopicId;
use crate::tier::name::ObjectName;

/// For this time, the read-back of an upload counts as the last verification.
const READ_BACK_VALIDITY: Duration = Duration::from_secs(5);

/// The objects that were read back within [`READ_BACK_VALIDITY`].
#[derive(Debug, Default)]
pub(super) struct JustReadBack(Mutex<Vec<(ObjectName, Instant)>>);

impl JustReadBack {
    fn insert(&self, object: &Object) {
        self.current().push((ObjectName::of(object), Instant::now()));
    }

    fn contains(&self, object: &Object) -> bool {
        let name = ObjectName::of(object);
        self.current().iter().any(|(known, _)| *known == name)
    }

    fn current(&self) -> MutexGuard<'_, Vec<(ObjectName, Instant)>> {
        let mut objects = self.0.lock();
        objects.retain(|(_, read_at)| read_at.elapsed() < READ_BACK_VALIDITY);
        objects
    }
}

impl TierOps {
    /// The next objects of a topic that are due to be offloaded.
    pub(super) fn due_offloads(&self, topic: TopicId) -> Result<Vec<Object>, Error> {
        let until = self.view.now().0.saturating_sub(self.local_time_ms(topic));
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

    /// Spares an object that was just read back a second download, if its offload follows at once.
    pub(super) fn note_read_back(&self, object: &Object) {
        let due = object.record.last_time.saturating_add(self.local_time_ms(object.id.topic));
        if due < self.view.now().0 + millis(READ_BACK_VALIDITY) || self.is_pressed(object) {
            self.just_read_back.insert(object);
        }
    }

    fn local_time_ms(&self, topic: TopicId) -> u64 {
        let name =
            self.view.read(|state| Some(state.catalog.topics.find_id(topic)?.name().clone()));
        name.map_or(u64::MAX, |name| self.view.local_time_ms(&name))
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
            && !self.tier.denies_objects()
            && !self.tier.is_damaged(object)
    }

    pub(super) fn is_store_down(&self) -> bool {
        self.tier.metrics.status().problems.contains_key(&Activity::Check)
    }

    /// Verifies the objects, and offloads them in order up to the first that is damaged. Returns
    /// whether more objects may be due.
    pub(super) async fn offload(&self, objects: Vec<Object>) -> Result<bool, Error> {
        let has_more = objects.len() == OBJECTS_PER_ROUND;

        // After its offload, an object is the only copy of its messages.
        let checks = stream::iter(objects).map(|object| {
            async move {
                let skips_check =
                    self.cannot_wait(&object) || self.just_read_back.contains(&object);
                let damage =
                    if skips_check { None } else { self.tier.verify(&object, false).await? };
                Ok::<_, Error>((object, damage))
            }
            .boxed()
        });

        // The checks overlap, but end in order: the state machine offloads only a topic's next
        // object.
        let mut checks = checks.buffered(CONCURRENT_OBJECTS);
        while let Some((object, damage)) = checks.next().await.transpose()? {
            if damage.as_ref().is_some_and(|damage| damage.is_unavailable) {
                drop(checks);
                return self.upload_again(object).await.map(|()| false);
            }

            // The upload task replaces an object with any other damage.
            if damage.is_some() {
                return Ok(false);
            }

            let is_offloaded = self.commit(Command::Offload(object.id)).await?;
            if !is_offloaded {
                return Ok(false);
            }
        }

        Ok(has_more)
    }
}
