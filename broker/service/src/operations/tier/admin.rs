//! Operators' commands: verify objects, skip a damaged one, and adopt those of a predecessor.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use proto::Topic;
use proto::admin::{DamagedObject, VerifyTierRequest, VerifyTierResponse};

use super::{PROPOSAL_TIMEOUT, TierOps};
use crate::machine::Command;
use crate::machine::tier::keys::TierHeader;
use crate::machine::tier::{AdoptObjects, Object, ObjectId, SkipBlocks, SkippedBlocks};
use crate::replica::{Error, error::store};
use crate::store::TopicId;
use crate::tier::TierError;
use crate::tier::name::{ObjectName, directory_name};

/// A call of `verify` begins no further object after this time, or with this many damaged ranges.
const PAGE_TIME: Duration = Duration::from_secs(2);
const PAGE_RANGES: usize = 16_384;
/// Whole objects, and indexes, that it reads at a time.
const CONCURRENT_OBJECTS: usize = 4;
const CONCURRENT_INDEXES: usize = 32;

impl TierOps {
    pub(crate) async fn verify(
        &self,
        request: VerifyTierRequest,
    ) -> Result<VerifyTierResponse, Error> {
        let only =
            (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
        let why = "is not from an earlier response";
        let mut from =
            parse_cursor(&request.cursor).ok_or(Error::BadSetting { field: "cursor", why })?;
        let mut response = VerifyTierResponse::default();
        let mut ranges = 0;
        let until = Instant::now() + PAGE_TIME;
        let mut checks = stream::FuturesOrdered::new();
        let concurrency = if request.quick { CONCURRENT_INDEXES } else { CONCURRENT_OBJECTS };
        loop {
            while checks.len() < concurrency
                && ranges < PAGE_RANGES
                && Instant::now() < until
                && let Some(object) = self.first_object(from, only.as_ref())?
            {
                from = ObjectId { number: object.id.number + 1, ..object.id };
                response.objects += 1;
                response.bytes += u64::from(object.record.size);
                response.messages += object.record.messages();
                checks.push_back(self.damage_of(object, request.quick));
            }
            let Some(damage) = checks.next().await.transpose()? else { break };
            ranges += damage.as_ref().map_or(0, |damage| damage.ranges.len() + 1);
            response.damaged.extend(damage);
        }
        if self.first_object(from, only.as_ref())?.is_some() {
            response.next = format!("{}-{}", from.topic, from.number);
        }
        Ok(response)
    }

    /// The first live object at or after `from`.
    fn first_object(&self, from: ObjectId, only: Option<&Topic>) -> Result<Option<Object>, Error> {
        self.view.read(|state| {
            let topics = match only.map(|name| state.catalog.topics.id(name)) {
                None => from.topic..=TopicId(u32::MAX),
                Some(Some(id)) if id >= from.topic => id..=id,
                Some(_) => return Ok(None),
            };

            let found = state.tier.topics.range(topics).find_map(|(&topic, objects)| {
                let id = from.max(ObjectId { topic, number: objects.first });
                (id.number < objects.next).then_some(id)
            });
            found
                .map(|id| state.tier.object(id.topic, id.number))
                .transpose()
                .map_err(|error| store(&error))
        })
    }

    /// An object that was dropped meanwhile is not damaged.
    async fn damage_of(
        &self,
        object: Object,
        quick: bool,
    ) -> Result<Option<DamagedObject>, TierError> {
        let tier = Arc::clone(&self.tier);
        let id = object.id;
        let damage = self.tier.run(async move { tier.verify(&object, quick).await }).await?;
        Ok(damage
            .filter(|_| self.view.read(|state| state.tier.live(id.topic).contains(&id.number))))
    }

    pub(crate) async fn skip(&self, name: &str) -> Result<DamagedObject, Error> {
        let refuse = |why| Error::BadSetting { field: "object", why };
        let name = ObjectName::parse(name.trim())
            .ok_or(refuse("expected a name that mqadmin verifyTier prints"))?;
        let object = self
            .view
            .read(|state| state.tier.live_object(name.id))
            .map_err(|error| store(&error))?;
        let object = object.filter(|object| ObjectName::of(object) == name);
        let object = object
            .ok_or(refuse("this broker group retains no message in an object of that name"))?;
        let mut damage =
            self.damage_of(object.clone(), false).await?.ok_or(refuse("it is intact"))?;
        if damage.is_local {
            return Err(refuse("the replicas still have its messages, and upload them again"));
        }
        if damage.is_unavailable {
            return Err(refuse(
                "the store refuses to read it, so it may be intact; see mqadmin tierStatus. If it \
                 will never be readable again, delete it from the store first",
            ));
        }
        let blocks = SkippedBlocks { ranges: damage.ranges.clone() };
        let is_whole = object
            .record
            .ranges()
            .all(|(queue, range)| blocks.cover(queue.0, range.start.0..range.end.0));
        let skip = if is_whole {
            Command::SkipObject(name.id)
        } else {
            Command::SkipBlocks(SkipBlocks { id: name.id, blocks })
        };
        self.commit(skip).await?;
        tracing::warn!(object = %TierError::damaged(&damage), "an operator has given up the unreadable messages of an object");
        damage.skipped = true;
        Ok(damage)
    }

    /// Returns the URLs of the inherited directories.
    pub(crate) async fn adopt(&self) -> Result<Vec<String>, Error> {
        let header =
            TierHeader { adopted: None, ..self.view.read(|state| state.tier.header.clone()) };
        let urls: Vec<_> = header
            .inherited
            .iter()
            .map(|directory| self.tier.store.url(&directory_name(*directory)))
            .collect();
        if !urls.is_empty() {
            let tier = Arc::clone(&self.tier);
            let now = self.view.now();
            self.tier.run(async move { tier.check_sole_user(&header, now).await }).await?;
            self.replica
                .administer(&Command::AdoptObjects(AdoptObjects), Instant::now() + PROPOSAL_TIMEOUT)
                .await?;
            tracing::info!(directories = ?urls, "tiered objects adopted");
        }
        Ok(urls)
    }
}

fn parse_cursor(text: &str) -> Option<ObjectId> {
    let (topic, number) = if text.is_empty() { ("0", "0") } else { text.split_once('-')? };
    Some(ObjectId { topic: TopicId(topic.parse().ok()?), number: number.parse().ok()? })
}
