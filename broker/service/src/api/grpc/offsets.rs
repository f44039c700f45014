//! UpdateOffset, GetOffset and QueryOffset.

use gateway_core::{Caller, LeaderError};
use proto::v2::{
    GetOffsetRequest, GetOffsetResponse, Language, MessageQueue, QueryOffsetPolicy,
    QueryOffsetRequest, QueryOffsetResponse, UpdateOffsetRequest, UpdateOffsetResponse,
};
use proto::{
    ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic, hop_rpc::Reader, tag_hash,
};

use crate::api::adapter::BrokerAdapter;
use crate::{api::status, machine::CommitOffset, operations::OffsetSpec, replica::Error};

/// These releases of our SDK continue at a stored offset without a lookup.
const SDKS_WITHOUT_LOOKUPS: [&str; 4] = ["5.9.0", "5.9.1", "5.9.2", "5.9.3"];

impl BrokerAdapter {
    pub(crate) async fn update(
        &self,
        caller: &Caller,
        request: UpdateOffsetRequest,
    ) -> Result<UpdateOffsetResponse, LeaderError> {
        let outcome = async {
            let group = ConsumerGroup::from_resource(request.group.as_ref())?;
            let (topic, queue) = queue(request.message_queue.as_ref())?;
            let commit = CommitOffset { group, topic, queue, offset: offset(request.offset)? };
            self.broker.offsets.commit_offset(commit, &reader(caller), caller.deadline).await
        };
        let status = match outcome.await {
            Ok(_committed) => status::ok(),
            Err(error) => status::for_client(&error)?,
        };
        Ok(UpdateOffsetResponse { status: Some(status) })
    }

    pub(crate) async fn committed(
        &self,
        caller: &Caller,
        request: GetOffsetRequest,
    ) -> Result<GetOffsetResponse, LeaderError> {
        let outcome = async {
            let group = ConsumerGroup::from_resource(request.group.as_ref())?;
            let (topic, queue) = queue(request.message_queue.as_ref())?;
            self.broker.offsets.committed_offset(&group, &topic, queue, caller.deadline).await
        };
        let (status, offset) = status_and_offset(outcome.await)?;
        Ok(GetOffsetResponse { status: Some(status), offset })
    }

    pub(crate) async fn find_offset(
        &self,
        caller: &Caller,
        request: QueryOffsetRequest,
    ) -> Result<QueryOffsetResponse, LeaderError> {
        let outcome = async {
            let (topic, queue) = queue(request.message_queue.as_ref())?;
            let spot = spot(&request)?;
            let found =
                self.broker.offsets.find_offset(&topic, queue, spot, caller.deadline).await?;

            let mut reader = reader(caller);
            reader.is_seeking = spot != OffsetSpec::End;
            self.broker.offsets.note_lookup(&reader, &Queue { topic, id: queue }, found);
            Ok(found)
        };
        let (status, offset) = status_and_offset(outcome.await)?;
        Ok(QueryOffsetResponse { status: Some(status), offset })
    }
}

pub(super) fn reader(caller: &Caller) -> Reader {
    Reader {
        client: caller.client_id.as_ref().map_or(0, |id| tag_hash(id.as_str())),
        shares_offsets: caller.language == Language::Rust
            && SDKS_WITHOUT_LOOKUPS.contains(&caller.version.as_str()),
        ..Default::default()
    }
}

fn status_and_offset(
    outcome: Result<QueueOffset, Error>,
) -> Result<(proto::v2::Status, i64), LeaderError> {
    Ok(match outcome {
        Ok(offset) => (status::ok(), i64::try_from(offset.0).unwrap_or(i64::MAX)),
        Err(error) => (status::for_client(&error)?, 0),
    })
}

/// Parses the topic and the id of a message queue.
pub(super) fn queue(wire: Option<&MessageQueue>) -> Result<(Topic, QueueId), Error> {
    let topic = Topic::from_resource(wire.and_then(|queue| queue.topic.as_ref()))?;
    let id = wire.map_or(0, |queue| queue.id);
    let why = "must name one queue";
    let queue = QueueId::try_from(id);
    Ok((topic, queue.map_err(|_| Error::BadSetting { field: "message_queue", why })?))
}

pub(super) fn offset(wire: i64) -> Result<QueueOffset, Error> {
    QueueOffset::try_from(wire).map_err(|_| Error::IllegalOffset(wire))
}

fn spot(request: &QueryOffsetRequest) -> Result<OffsetSpec, Error> {
    let bad = |field, why| Error::BadSetting { field, why };
    match QueryOffsetPolicy::try_from(request.query_offset_policy) {
        Ok(QueryOffsetPolicy::Beginning) => Ok(OffsetSpec::Begin),
        Ok(QueryOffsetPolicy::End) => Ok(OffsetSpec::End),
        Ok(QueryOffsetPolicy::Timestamp) => {
            let time = request.timestamp.as_ref();
            let time = time.ok_or(bad("timestamp", "must be set for this policy"))?;
            // A time before 1970 precedes the first message, so it is clamped.
            let seconds = u64::try_from(time.seconds).unwrap_or(0);
            let millis = u64::try_from(time.nanos).unwrap_or(0) / 1_000_000;
            Ok(OffsetSpec::Time(Timestamp(seconds.saturating_mul(1000).saturating_add(millis))))
        }
        Err(_) => Err(bad("query_offset_policy", "is unknown")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(policy: i32, timestamp: Option<prost_types::Timestamp>) -> Result<OffsetSpec, Error> {
        let request =
            QueryOffsetRequest { query_offset_policy: policy, timestamp, ..Default::default() };
        spot(&request)
    }

    #[test]
    fn a_time_needs_a_timestamp_and_may_be_any() {
        let time = |seconds, nanos| Some(prost_types::Timestamp { seconds, nanos });
        let policy = QueryOffsetPolicy::Timestamp.into();
        assert_eq!(asked(policy, time(2, 7_999_999)), Ok(OffsetSpec::Time(Timestamp(2007))));
        assert_eq!(asked(policy, time(-5, 1)), Ok(OffsetSpec::Time(Timestamp(0))));
        assert!(asked(policy, time(i64::MAX, 0)).is_ok());
        assert!(matches!(asked(policy, None), Err(Error::BadSetting { .. })));
        assert!(matches!(asked(77, None), Err(Error::BadSetting { .. })));
    }

    #[test]
    fn a_queue_is_named_by_its_number() {
        let topic = Some(proto::v2::Resource { name: "t".into(), ..Default::default() });
        let at = |id| MessageQueue { topic: topic.clone(), id, ..Default::default() };
        assert_eq!(queue(Some(&at(3))).map(|(_, id)| id), Ok(QueueId(3)));
        assert!(queue(Some(&at(-1))).is_err());
        assert!(queue(None).is_err());
    }
}
