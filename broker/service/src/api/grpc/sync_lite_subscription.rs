//! SyncLiteSubscription: changes the lite topics that a client receives.

use gateway_core::{Caller, LeaderError};
use proto::v2::offset_option::{OffsetType, Policy};
use proto::v2::{
    LiteSubscriptionAction as Action, SyncLiteSubscriptionRequest, SyncLiteSubscriptionResponse,
};
use proto::{ConsumerGroup, InvalidMessage, Timestamp, Topic};

use crate::api::adapter::BrokerAdapter;
use crate::api::status;
use crate::machine::{LiteAction, LiteStart, SyncLite};
use crate::replica::Error;

impl BrokerAdapter {
    pub(crate) async fn sync_lite(
        &self,
        caller: &Caller,
        request: SyncLiteSubscriptionRequest,
    ) -> Result<SyncLiteSubscriptionResponse, LeaderError> {
        let outcome =
            async { self.broker.lite.sync_lite(parse(caller, &request)?, caller.deadline).await };
        let status = match outcome.await {
            Ok(()) => status::ok(),
            Err(error) => status::for_client(&error)?,
        };
        Ok(SyncLiteSubscriptionResponse { status: Some(status) })
    }
}

fn parse(caller: &Caller, request: &SyncLiteSubscriptionRequest) -> Result<SyncLite, Error> {
    let action = match Action::try_from(request.action) {
        Ok(Action::PartialAdd) => {
            LiteAction::Add(start(request.offset_option.and_then(|option| option.offset_type))?)
        }
        Ok(Action::PartialRemove) => LiteAction::Remove,
        Ok(Action::CompleteAdd) => LiteAction::Replace,
        Ok(Action::CompleteRemove) => LiteAction::Clear,
        Err(_) => return Err(Error::BadSetting { field: "action", why: "is unknown" }),
    };
    let names = request.lite_topic_set.iter().map(|name| name.parse());
    Ok(SyncLite {
        client: caller.client_id.clone().ok_or(Error::NoClientId)?,
        group: ConsumerGroup::from_resource(request.group.as_ref())?,
        topic: Topic::from_resource(request.topic.as_ref())?,
        action,
        lite_topics: names.collect::<Result<_, _>>().map_err(InvalidMessage::LiteTopic)?,
    })
}

fn start(option: Option<OffsetType>) -> Result<LiteStart, Error> {
    let unsigned = |number: i64| u64::try_from(number).map_err(|_| Error::IllegalOffset(number));
    Ok(match option {
        None => LiteStart::Committed,
        Some(OffsetType::Policy(policy)) => match Policy::try_from(policy) {
            Ok(Policy::Last) => LiteStart::Committed,
            Ok(Policy::Min) => LiteStart::Offset(0),
            Ok(Policy::Max) => LiteStart::Offset(u64::MAX),
            Err(_) => return Err(Error::BadSetting { field: "offset policy", why: "is unknown" }),
        },
        Some(OffsetType::Offset(offset)) => LiteStart::Offset(unsigned(offset)?),
        Some(OffsetType::TailN(count)) => LiteStart::Back(unsigned(count)?),
        Some(OffsetType::Timestamp(ms)) => LiteStart::Time(Timestamp(unsigned(ms)?)),
    })
}
