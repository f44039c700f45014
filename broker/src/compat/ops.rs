//! The operations of a broker, with their requests and results.

pub use crate::{
    delivery::ops::{
        ack::Acknowledged,
        assemble::Packed,
        pull::{InvalidPullOffset, Pulled, pulling_time},
        receive::{Delivered, Delivery, PendingPop, invisible_duration, polling_time},
        request::{Pull, ReceiveRequest},
    },
    engine::{
        alarm::Alarm,
        broker::{Broker, LOOKUP_TIMEOUT, ReadConsistency, Settings},
        signals::Signals,
        view::View,
    },
    groups::ops::GroupSpec,
    node::disk::{Disk, DiskSettings, ReplicaDisk, Space},
    offsets::ops::commit::OffsetSpec,
    queries::ops::query::{Found, MessageQuery, Query, QueryResult, Track},
    retention::ops::Head,
    send::ops::append::Sent,
    settings::ops::tunables::{RetentionSettings, TransactionSettings, Tunables},
    timers::ops::list::{ListedTimer, ListedTimers, TimerSpan},
    topics::ops::admin::{QueueRange, TopicSpec},
    transactions::ops::{
        check::{CheckFailure, CheckResult},
        end::ListedTransaction,
    },
};

#[doc(hidden)]
pub use self::{
    CheckFailure as Unheard, CheckResult as Asked, InvalidPullOffset as Misplaced,
    LOOKUP_TIMEOUT as LONGEST_LOOK_UP, MessageQuery as Question, OffsetSpec as Spot,
    PendingPop as Taking, QueryResult as Answer, ReadConsistency as Reading,
    ReceiveRequest as Poll,
};
