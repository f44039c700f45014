//! The operations of a broker, with their requests and results.

use std::time::Duration;

use crate::{operations::delivery::pop::durations, service_compat::error::Error};

pub use crate::operations::broker::Broker;
pub use crate::operations::catalog::groups::GroupSpec;
pub use crate::operations::catalog::topics::{QueueRange, TopicSpec};
pub use crate::operations::delivery::pop::receive::{Delivered, Delivery, PendingPop};
pub use crate::operations::messages::assemble::Packed;
pub use crate::operations::messages::request::{Pull, ReceiveRequest, Sent};
pub use crate::operations::offsets::commit::OffsetSpec;
pub use crate::operations::pull::request::{Pulled, pulling_time};
pub use crate::operations::pull::scan::InvalidPullOffset;
pub use crate::operations::queries::query::{Found, MessageQuery, Query, QueryResult, Track};
pub use crate::operations::timers::list::{ListedTimer, ListedTimers, TimerSpan};
pub use crate::operations::transactions::check::{CheckFailure, CheckResult};
pub use crate::operations::transactions::end::ListedTransaction;
pub use crate::replica::disk::{Disk, DiskSettings, ReplicaDisk, Space};
pub use crate::replica::signals::alarm::Alarm;
pub use crate::replica::signals::dispatch::Signals;
pub use crate::replica::tunables::{RetentionSettings, TransactionSettings, Tunables};
pub use crate::replica::view::log::View;
pub use crate::replica::view::retention::Head;
pub use crate::replica::{LOOKUP_TIMEOUT, ReadConsistency, Settings};
pub use crate::service_compat::broker::Acknowledged;

#[doc(hidden)]
pub use self::{
    CheckFailure as Unheard, CheckResult as Asked, InvalidPullOffset as Misplaced,
    LOOKUP_TIMEOUT as LONGEST_LOOK_UP, MessageQuery as Question, OffsetSpec as Spot,
    PendingPop as Taking, QueryResult as Answer, ReadConsistency as Reading,
    ReceiveRequest as Poll,
};

/// The invisible duration of a call's deliveries.
pub fn invisible_duration(
    auto_renew: bool,
    asked: Option<Duration>,
    min: Duration,
) -> Result<Duration, Error> {
    Ok(durations::invisible_duration(auto_renew, asked, min)?)
}

/// The time that a receive call may wait, when `left` remains until its deadline.
pub fn polling_time(asked: Option<Duration>, left: Duration) -> Result<Duration, Error> {
    Ok(durations::polling_time(asked, left)?)
}
