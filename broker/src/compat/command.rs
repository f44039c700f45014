//! The commands of the replicated log, their outcomes and their effects.

pub use crate::{
    clients::commands::QueueLocks,
    dead_letters::commands::{
        AppendDeadLetter, DEAD_LETTER_PREFIX, DeadLetter, DeadLetterExpired, Redrive,
        RedriveToGroup, Retry, SendBack, dead_letter_topic, is_dead_letter_topic,
    },
    delivery::commands::{
        in_flight::{Ack, ChangeInvisible, Handle, Release, Renew, Requeue, RequeuedDelivery},
        pop::{Pick, Pop, Redelivery},
        pop_fifo::{FifoFresh, FifoPick, FifoRedelivery, PopFifo},
    },
    engine::commands::{
        codec::DecodeError,
        level::RaiseLevel,
        mark::Mark,
        outcome::{
            AckOutcome, AppendResult, Effect, Granted, Outcome, QueueReset, RecallOutcome,
            Rejection, ScheduleResult,
        },
        table::Command,
    },
    groups::commands::{Backoff, DeleteGroup, GroupConfig, PutGroup, SwitchGroup},
    lite::commands::{Attributes, LiteAction, LiteCommand, LiteRejection, LiteStart, SyncLite},
    offsets::commands::{CommitOffset, FollowReset, ResetOffsets, ResetTo},
    quotas::commands::{PutQuota, Quota, QuotaTarget},
    retention::commands::{Expire, PutRetention, Reference, Relocate, RelocatedMessage, Retention},
    send::commands::{Append, NewMessage},
    settings::commands::{PutLiveSetting, PutSetting, Setting, SettingKey, SettingKind},
    timers::commands::{AppendDelayed, DelayedMessage, Fire, Recall, TimerId},
    topics::commands::{CloseQueues, DeleteTopic, PutTopic, RetireTopic, TopicConfig},
    transactions::commands::{
        AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, Orphan,
        ParkTransactions, Resolver, Verdict,
    },
    users::commands::PutUser,
};

#[doc(hidden)]
pub use self::{
    AppendResult as Placed, FifoRedelivery as FifoAgain, QuotaTarget as Limited,
    Redelivery as Again, Relocate as Carry, RelocatedMessage as CarriedMessage,
    Requeue as GiveBack, RequeuedDelivery as Returned, ScheduleResult as Accepted,
    SettingKey as SettingOf,
};

pub mod level {
    pub use crate::engine::commands::level::{
        LEVEL, RaiseLevel, override_supported_level, supported_level,
    };

    #[doc(hidden)]
    pub use self::{override_supported_level as pretend, supported_level as understood};
}
