//! The commands of the replicated log, their outcomes and their effects.

use bytes::Bytes;

use crate::machine::apply::table;

pub use crate::machine::apply::mark::Mark;
pub use crate::machine::base::codec::DecodeError;
pub use crate::machine::base::level::RaiseLevel;
pub use crate::machine::base::outcome::{
    AckOutcome, AppendResult, Granted, LiteRejection, QueueReset, RecallOutcome, ScheduleResult,
    TimerId,
};
pub use crate::machine::catalog::commands::attributes::Attributes;
pub use crate::machine::catalog::commands::groups::{
    Backoff, DeleteGroup, GroupConfig, PutGroup, SwitchGroup,
};
pub use crate::machine::catalog::commands::quotas::{PutQuota, Quota, QuotaTarget};
pub use crate::machine::catalog::commands::retention::{PutRetention, Retention};
pub use crate::machine::catalog::commands::settings::{
    PutLiveSetting, PutSetting, Setting, SettingKey, SettingKind,
};
pub use crate::machine::catalog::commands::topics::{
    CloseQueues, DeleteTopic, PutTopic, RetireTopic, TopicConfig,
};
pub use crate::machine::dead_letters::commands::{
    AppendDeadLetter, DEAD_LETTER_PREFIX, DeadLetter, DeadLetterExpired, Redrive, RedriveToGroup,
    SendBack, dead_letter_topic, is_dead_letter_topic,
};
pub use crate::machine::lite::commands::{LiteAction, LiteCommand, LiteStart, SyncLite};
pub use crate::machine::locks::commands::QueueLocks;
pub use crate::machine::offsets::commands::{CommitOffset, FollowReset, ResetOffsets, ResetTo};
pub use crate::machine::pop::commands::{Pick, Pop, Redelivery};
pub use crate::machine::pop::fifo_commands::{FifoFresh, FifoPick, FifoRedelivery, PopFifo};
pub use crate::machine::queues::commands::{Append, NewMessage};
pub use crate::machine::queues::keys::retry::Retry;
pub use crate::machine::retention::commands::{Expire, Reference, Relocate, RelocatedMessage};
pub use crate::machine::subscriptions::commands::{
    Ack, ChangeInvisible, Handle, Release, Renew, Requeue, RequeuedDelivery,
};
pub use crate::machine::timers::commands::{AppendDelayed, DelayedMessage, Fire, Recall};
pub use crate::machine::transactions::commands::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, Orphan, ParkTransactions,
    Resolver, Verdict,
};
pub use crate::machine::users::commands::PutUser;
pub use crate::state_compat::outcome::{Effect, Outcome, Rejection};

#[doc(hidden)]
pub use self::{
    AppendResult as Placed, FifoRedelivery as FifoAgain, QuotaTarget as Limited,
    Redelivery as Again, Relocate as Carry, RelocatedMessage as CarriedMessage,
    Requeue as GiveBack, RequeuedDelivery as Returned, ScheduleResult as Accepted,
    SettingKey as SettingOf,
};

macro_rules! commands {
    ($($name:ident($type:ty) $(as $current:ident)?),*) => {
        /// A command of feature levels 1 to 5. Applying it decides its [`Outcome`].
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($name($type),)*
        }

        impl Command {
            /// Encodes the command as consecutive parts: a small header, then the bytes of each
            /// message, which are not copied.
            ///
            /// # Panics
            /// A list exceeds the `MAX_` constant of its command, or a name exceeds 64 KiB.
            #[must_use]
            pub fn encode(&self) -> Vec<Bytes> {
                match self.clone() {
                    $(Self::$name(c) => commands!(@current c $($current)? $name).encode(),)*
                }
            }

            /// Decodes the one command that fills `bytes`. Its messages are slices of `bytes`.
            ///
            /// # Errors
            /// `bytes` is not exactly one of these commands.
            pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
                let tag = *bytes.first().ok_or(DecodeError::Short)?;
                let unknown = Err(DecodeError::UnknownTag { tag });
                if table::level_of(tag) > 5 {
                    return unknown;
                }
                match table::Command::decode(bytes)? {
                    $(commands!(@current c $($current)? $name) => Ok(Self::$name(c)),)*
                    _ => unknown,
                }
            }
        }
    };
    (@current $c:ident $variant:ident $($released:ident)?) => {
        table::Command::$variant($c)
    };
}

commands! {
    PutTopic(PutTopic), PutGroup(PutGroup), Append(Append), Pop(Pop), Ack(Ack),
    ChangeInvisible(ChangeInvisible), Renew(Renew), Release(Release), PopFifo(PopFifo),
    DeadLetter(DeadLetter), Redrive(Redrive), DeadLetterExpired(DeadLetterExpired),
    RedriveToGroup(RedriveToGroup), AppendDelayed(AppendDelayed), Fire(Fire), Recall(Recall),
    AppendHalf(AppendHalf), EndTransaction(EndTransaction), CheckTransactions(CheckTransactions),
    ParkTransactions(ParkTransactions), CommitOffset(CommitOffset), ResetOffsets(ResetOffsets),
    FollowReset(FollowReset), DeleteTopic(DeleteTopic), DeleteGroup(DeleteGroup),
    SwitchGroup(SwitchGroup), PutQuota(PutQuota), PutRetention(PutRetention), Expire(Expire),
    CloseQueues(CloseQueues), Carry(Relocate) as Relocate, ExpireTransactions(ExpireTransactions),
    GiveBack(Requeue) as Requeue, PutSetting(PutSetting), RetireTopic(RetireTopic), Mark(Mark),
    RaiseLevel(RaiseLevel), PutLiveSetting(PutLiveSetting), PutUser(PutUser),
    LockQueues(QueueLocks), UnlockQueues(QueueLocks), RewindOffset(CommitOffset),
    AppendDeadLetter(AppendDeadLetter), SendBack(SendBack), Lite(LiteCommand)
}

pub mod level {
    pub use crate::machine::base::level::{
        LEVEL, RaiseLevel, override_supported_level, supported_level,
    };

    #[doc(hidden)]
    pub use self::{override_supported_level as pretend, supported_level as understood};
}
