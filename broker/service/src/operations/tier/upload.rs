//! Uploads objects, reads them back, and commits their records in order.

use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use gateway_core::run_blocking;
use proto::Topic;

use super::build::build;
use super::plan::Pending;
use super::{CONCURRENT_OBJECTS, OBJECTS_PER_ROUND, TierOps};
use crate::machine::Command;
use crate::machine::tier::Object;
use crate::replica::Error;
use crate::tier::{TierError, name::ObjectName};

/// Time limit for deleting a failed upload. The sweep finds it otherwise.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

impl TierOps {
    /// Uploads the objects of a topic that are due. Returns whether more may be.
    pub(super) async fn upload_topic(&self, mut pending: Pending) -> Result<bool, Error> {
        let topic = pending.topic.clone();
        let view = self.view.clone();
        let pressure = self.tier.pressure();
        let plan = move || {
            let now = view.now();
            let mut objects = Vec::new();
            while objects.len() < OBJECTS_PER_ROUND
                && pending.is_due(now, pressure)
                && let Some(object) = pending.take_object(&view)?
            {
                objects.push(object);
            }
            Ok::<_, Error>(objects)
        };
        let objects = run_blocking(plan).await?;
        let has_more = objects.len() > 1;
        let uploads = stream::iter(objects).map(|object| self.upload(&topic, object).boxed());
        let mut uploads = uploads.buffered(CONCURRENT_OBJECTS);
        while let Some(uploaded) = uploads.next().await {
            let Some(object) = uploaded? else { return Ok(false) };
            if !self.record(object).await? {
                return Ok(false);
            }
        }
        Ok(has_more)
    }

    /// Replaces a damaged object whose messages the replicas still have.
    pub(super) async fn upload_again(&self, mut object: Object) -> Result<(), Error> {
        self.tier.check_as_leader().await?;
        let topic = self.view.read(|state| {
            let known = state.catalog.topics.find_id(object.id.topic)?;
            let record = &mut object.record;
            for ((start, count), head) in
                record.starts.iter_mut().zip(&mut record.counts).zip(known.heads())
            {
                let expired =
                    u32::try_from(head.min.0.saturating_sub(*start)).unwrap_or(*count).min(*count);
                *start += u64::from(expired);
                *count -= expired;
            }
            Some(known.name().clone())
        });
        if let Some(topic) = topic
            && let Some(object) = self.upload(&topic, object).await?
            && self.record(object).await?
        {
            tracing::info!(%topic, "a damaged object was uploaded again");
        }
        Ok(())
    }

    /// The directory of new objects, once the state records this leader's `tier.url`.
    pub(super) fn directory(&self) -> Option<u64> {
        self.view.read(|state| state.tier.header.directory).filter(|_| self.tier.is_recorded_url())
    }

    /// `None` if the plan is outdated.
    async fn upload(&self, topic: &Topic, mut object: Object) -> Result<Option<Object>, Error> {
        let Some(directory) = self.directory() else { return Ok(None) };
        self.tier.upload_rate.admit(object.record.message_bytes).await;
        let record = &mut object.record;
        record.directory = directory;
        record.term = self.replica.role.borrow().term.0;
        record.nonce = rand::random();
        let _memory = self.tier.reserve_transfer(record.message_bytes).await;
        let view = self.view.clone();
        let topic = topic.clone();
        let (bytes, object) =
            run_blocking(move || (build(&view, &topic, &mut object), object)).await;
        let Some(bytes) = bytes? else { return Ok(None) };
        let put = self.tier.store.put_bytes(&ObjectName::of(&object).to_string(), bytes).await;
        self.tier.counted(put).map_err(TierError::from)?;
        self.tier.metrics.uploaded_bytes.inc_by(object.record.size.into());
        if let Err(error) = self.tier.read_back(&object).await {
            self.discard(ObjectName::of(&object)).await;
            return Err(error.into());
        }
        self.note_read_back(&object);
        Ok(Some(object))
    }

    /// After an error the record may still be committed, so the object must stay.
    async fn record(&self, object: Object) -> Result<bool, Error> {
        let name = ObjectName::of(&object);
        let is_recorded = self.commit(Command::PutObject(object)).await?;
        if !is_recorded {
            self.discard(name).await;
        }
        Ok(is_recorded)
    }

    async fn discard(&self, name: ObjectName) {
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.tier.store.delete(&[name.to_string()]))
            .await;
    }
}
