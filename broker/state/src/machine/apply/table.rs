//! The table of commands: each one's tag, feature level and effect on the state.
//!
//! Every change of a broker group's state is one command, which the leader proposes and every
//! replica applies in log order. `docs/protocol/commands.md` describes their bytes.
//!
//! A new command is a private struct with a `layout!` in its feature's `commands`, a method that
//! applies it, and a row here. Tags are persisted: never reuse one.

use bytes::{BufMut, Bytes, BytesMut};
use proto::Topic;

use super::mark::Mark;
use crate::machine::base::level::{LEVEL, RaiseLevel};
use crate::machine::base::{ApplyContext, DecodeError, Encoding, Input, Outcome};
use crate::machine::catalog::agreed_limits::AgreedLimits;
use crate::machine::catalog::{
    AddSubscriptions, DeleteGroup, DeleteTopic, PutGroup, PutGroupOptions, PutGroupSpec,
    PutLiveSetting, PutQueues, PutQuota, PutRetention, PutSetting, PutTopic, PutTopicOptions,
    PutTopicSpec, PutWildcardGroup, RemoveDrainedTopic, SwitchGroup,
};
use crate::machine::dead_letters::WithMessage;
use crate::machine::dead_letters::{
    AppendDeadLetter, DeadLetter, DeadLetterExpired, MoveRetries, Redrive, RedriveToGroup,
    ResendDeadLetters, ResendMessage, ReturnDeadLetters, SendBack, SkipRetries,
};
use crate::machine::history::{
    AdmitReader, EndHistory, PutFormerReaders, RebuildTopic, ResumeHistory,
};
use crate::machine::lanes::{ChangeLanes, HastenRetries, RemoveLane};
use crate::machine::lite::LiteCommand;
use crate::machine::locks::QueueLocks;
use crate::machine::offsets::{CommitOffset, FollowReset, ResetOffsets};
use crate::machine::placement::commands::{
    ConfirmPlacement, ExpireKeys, FinishHandover, KeyedSend, PlacedSend, RecordPurge, Sends,
};
use crate::machine::pop::{Pop, PopFifo, PopInRollout};
use crate::machine::queues::{Append, AppendManyKeys};
use crate::machine::replay::{CloseQueues, PutFilters, RecordDeletion, RetireTopic};
use crate::machine::retention::{
    Expire, ExpireUnread, ForgetTopic, KeepUnread, RecordActivity, ReleaseSegments, Relocate,
};
use crate::machine::rollouts::{PutRollout, UpdateSetAside};
use crate::machine::state::State;
use crate::machine::subscriptions::{
    Ack, ChangeInvisible, ConfirmDeliveries, Release, Renew, Requeue,
};
use crate::machine::tier::{AdoptObjects, ForgetObjects, Object, ObjectId, OpenTier, SkipBlocks};
use crate::machine::timers::{AppendDelayed, DropTimers, Fire, Recall};
use crate::machine::traffic::RecordTraffic;
use crate::machine::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, ParkTransactions,
};
use crate::machine::users::PutUser;
use crate::store;

/// Defines an enum of commands with its codec and its dispatch.
macro_rules! commands {
    (
        $(#[$enum_doc:meta])*
        $vis:vis enum $name:ident |$state:ident, $at:ident, $command:ident| {$(
            $(#[$doc:meta])*
            $variant:ident($type:ty): tag $tag:literal $(..= $last:literal)?, level $level:literal
                => $apply:expr;
        )*}
    ) => {
        $(#[$enum_doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        $vis enum $name {
            $($(#[$doc])* $variant($type),)*
        }

        impl $name {
            const ROWS: &[Row] = &[$(
                Row { name: stringify!($variant), tags: &[$tag $(, $last)?], level: $level },
            )*];

            /// Encodes the command as consecutive parts: a small header, then the bytes of each
            /// message, which are not copied.
            ///
            /// # Panics
            /// A list exceeds the `MAX_` constant of its command, or a name exceeds 64 KiB. Both
            /// are checked when a request arrives.
            #[must_use]
            $vis fn encode(&self) -> Vec<Bytes> {
                match self {
                    $(Self::$variant(command) => encode($tag, command),)*
                }
            }

            /// Decodes the one command that fills `bytes`. Its messages are slices of `bytes`.
            ///
            /// # Errors
            /// `bytes` is not exactly one command with a known layout.
            $vis fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
                match *bytes.first().ok_or(DecodeError::Short)? {
                    $($tag $(..= $last)? => decode(bytes).map(Self::$variant),)*
                    tag => Err(DecodeError::UnknownTag { tag }),
                }
            }

            pub(crate) fn work(&self) -> usize {
                match self {
                    $(Self::$variant(command) => command.work(),)*
                }
            }

            pub(crate) fn apply(
                self,
                $state: &mut State,
                $at: ApplyContext,
            ) -> Result<Outcome, store::Error> {
                Ok(match self {
                    $(Self::$variant($command) => $apply,)*
                })
            }
        }
    };
}

commands! {
    /// A proposed change of the state. Applying it decides its [`Outcome`].
    pub enum Command |s, at, c| {
        PutTopic(PutTopic): tag 1, level 1 => s.put_topic(c)?;
        PutGroup(PutGroup): tag 2, level 1 => s.catalog.put_group(&mut s.core, c);
        Append(Append): tag 3, level 1 => s.queues.append(&mut s.core, &mut s.catalog, at, &c)?;
        Pop(Pop): tag 4, level 1 => s.pop_applier().pop(at, &c)?;
        Ack(Ack): tag 5, level 1 => s.in_flight_applier().ack(at, &c);
        ChangeInvisible(ChangeInvisible): tag 6, level 1 =>
            s.in_flight_applier().change_invisible(at, &c);
        Renew(Renew): tag 7, level 1 => s.in_flight_applier().renew(at, &c);
        Release(Release): tag 8, level 1 => s.in_flight_applier().release(at, &c);
        PopFifo(PopFifo): tag 20, level 1 => s.pop_applier().pop_fifo(at, &c)?;
        DeadLetter(DeadLetter): tag 21, level 1 => s.dead_letter_applier().dead_letter(at, &c)?;
        Redrive(Redrive): tag 22, level 1 => s.dead_letter_applier().redrive(at, &c, None)?;
        DeadLetterExpired(DeadLetterExpired): tag 23, level 2 =>
            s.dead_letter_applier().dead_letter_expired(at, &c)?;
        RedriveToGroup(RedriveToGroup): tag 24, level 2 =>
            s.dead_letter_applier().redrive_to_group(at, &c)?;
        AppendDelayed(AppendDelayed): tag 30, level 1 => s.timer_applier().append_delayed(at, &c)?;
        Fire(Fire): tag 31, level 1 => s.timer_applier().fire(at, c)?;
        Recall(Recall): tag 32, level 1 => s.timer_applier().recall(at, &c)?;
        AppendHalf(AppendHalf): tag 40, level 1 => s.transaction_applier().append_half(at, &c)?;
        EndTransaction(EndTransaction): tag 41, level 1 => s.end_transaction(at, c)?;
        CheckTransactions(CheckTransactions): tag 42, level 1 =>
            s.transaction_applier().check_transactions(at, &c);
        ParkTransactions(ParkTransactions): tag 43, level 1 =>
            s.transaction_applier().park_transactions(at, &c);
        CommitOffset(CommitOffset): tag 50, level 1 => s.offset_applier().commit_offset(at, &c);
        ResetOffsets(ResetOffsets): tag 51, level 1 => s.reset_offsets(at, &c);
        FollowReset(FollowReset): tag 52, level 1 => s.offset_applier().follow_reset(&c);
        DeleteTopic(DeleteTopic): tag 60, level 1 => s.delete_topic(c);
        DeleteGroup(DeleteGroup): tag 61, level 1 => s.delete_group(c);
        SwitchGroup(SwitchGroup): tag 62, level 1 => s.catalog.switch_group(&mut s.core, c);
        PutQuota(PutQuota): tag 63, level 1 => s.catalog.put_quota(&mut s.core, c);
        PutRetention(PutRetention): tag 64, level 1 => s.catalog.put_retention(&mut s.core, &c);
        Expire(Expire): tag 65, level 1 => s.expire(at, &c)?;
        CloseQueues(CloseQueues): tag 66, level 1 => s.close_queues(c)?;
        Relocate(Relocate): tag 75, level 1 => s.relocate(at, &c)?;
        ExpireTransactions(ExpireTransactions): tag 76, level 1 =>
            s.transaction_applier().expire_transactions(&c);
        Requeue(Requeue): tag 80, level 1 => s.in_flight_applier().requeue(at, &c);
        PutSetting(PutSetting): tag 85, level 1 => s.catalog.put_setting(&mut s.core, c);
        RetireTopic(RetireTopic): tag 86, level 1 => s.retire_topic(c);
        Mark(Mark): tag 90, level 1 => s.mark(at, c);
        RaiseLevel(RaiseLevel): tag 95, level 1 => s.raise_level(c);
        PutLiveSetting(PutLiveSetting): tag 105, level 1 =>
            s.catalog.put_live_setting(&mut s.core, c);
        PutUser(PutUser): tag 110, level 3 => s.users.put_user(&mut s.core, c);
        LockQueues(QueueLocks): tag 120, level 4 =>
            s.locks.lock_queues(&mut s.core, &s.queues, at, c);
        UnlockQueues(QueueLocks): tag 121, level 4 => s.locks.unlock_queues(&mut s.core, c);
        /// A commit that may also move back, like a reset that was already followed.
        RewindOffset(CommitOffset): tag 122, level 4 => s.offset_applier().rewind_offset(at, &c);
        AppendDeadLetter(AppendDeadLetter): tag 123, level 4 =>
            s.dead_letter_applier().append_dead_letter(at, &c)?;
        SendBack(SendBack): tag 124, level 4 => s.dead_letter_applier().send_back(at, c)?;
        Lite(LiteCommand): tag 130..=134, level 5 => s.apply_lite(at, c)?;
        PutQueues(PutQueues): tag 140, level 6 =>
            s.catalog.put_queues(&mut s.core, c).unwrap_or_else(Outcome::Rejected);
        AddSubscriptions(AddSubscriptions): tag 141, level 6 =>
            s.offset_applier().add_subscriptions(&c).unwrap_or_else(Outcome::Rejected);
        RemoveDrainedTopic(RemoveDrainedTopic): tag 142, level 6 =>
            s.remove_drained_topic(c).unwrap_or_else(Outcome::Rejected);
        PutTopicOptions(PutTopicOptions): tag 143, level 6 =>
            s.catalog.put_topic_options(&mut s.core, c).unwrap_or_else(Outcome::Rejected);
        PutGroupOptions(PutGroupOptions): tag 144, level 6 =>
            s.put_group_options(c).unwrap_or_else(Outcome::Rejected);
        ResendDeadLetters(ResendDeadLetters): tag 145, level 6 =>
            s.dead_letter_applier().resend_dead_letters(at, &c)?;
        RecordTraffic(RecordTraffic): tag 150, level 6 =>
            s.traffic.record_traffic(&mut s.core, at, &c);
        ConfirmDeliveries(ConfirmDeliveries): tag 160, level 7 =>
            s.in_flight_applier().confirm_deliveries(at, &c);
        MoveRetries(MoveRetries): tag 161, level 7 => s.dead_letter_applier().move_retries(at, &c)?;
        AppendManyKeys(AppendManyKeys): tag 162, level 7 =>
            s.queues.append(&mut s.core, &mut s.catalog, at, &c.0)?;
        EndHistory(EndHistory): tag 163, level 7 => s.end_history(at, c);
        OpenTier(OpenTier): tag 170, level 8 => s.tier_applier().open(c);
        PutObject(Object): tag 171, level 8 => s.tier_applier().put_object(c)?;
        Offload(ObjectId): tag 172, level 8 => s.tier_applier().offload(c)?;
        ForgetObjects(ForgetObjects): tag 173, level 8 => s.tier_applier().forget_objects(&c);
        SkipObject(ObjectId): tag 174, level 8 => s.tier_applier().skip_object(c)?;
        AdoptObjects(AdoptObjects): tag 175, level 8 => s.tier_applier().adopt(c);
        WithMessage(Box<WithMessage>): tag 176, level 8 =>
            s.dead_letter_applier().with_message(at, *c)?;
        SkipBlocks(SkipBlocks): tag 180, level 9 => s.tier_applier().skip_blocks(c)?;
        RebuildTopic(RebuildTopic): tag 181, level 9 => s.rebuild_topic(c);
        AttachObject(Object): tag 182, level 9 => s.attach_object(c);
        PutTopicSpec(Box<PutTopicSpec>): tag 183, level 9 =>
            s.put_topic_spec(*c).unwrap_or_else(Outcome::Rejected);
        PutGroupSpec(Box<PutGroupSpec>): tag 184, level 9 =>
            s.put_group_spec(*c, None).unwrap_or_else(Outcome::Rejected);
        ResendMessage(ResendMessage): tag 185, level 9 =>
            s.dead_letter_applier().resend_message(at, &c)?;
        PlacedSend(Box<PlacedSend>): tag 186, level 9 => s.placed_send(at, &c)?;
        ConfirmPlacement(ConfirmPlacement): tag 187, level 9 =>
            s.confirm_placement(&c).unwrap_or_else(Outcome::Rejected);
        FinishHandover(FinishHandover): tag 188, level 9 =>
            s.finish_handover(&c).unwrap_or_else(Outcome::Rejected);
        ExpireKeys(ExpireKeys): tag 189, level 9 => s.expire_keys(&c);
        KeyedSend(Box<KeyedSend>): tag 190, level 10 => s.keyed_send(at, &c)?;
        RecordPurge(RecordPurge): tag 191, level 10 =>
            s.record_purge(&c).unwrap_or_else(Outcome::Rejected);
        PutAgreedLimits(AgreedLimits): tag 192, level 10 =>
            s.catalog.put_agreed_limits(&mut s.core, c);
        DropTimers(DropTimers): tag 195, level 10 => s.timer_applier().drop_timers(&c)?;
        AdmitReader(AdmitReader): tag 198, level 10 => s.admit_reader(c);
        PutFilters(PutFilters): tag 201, level 10 => s.put_rollout(c.into());
        UpdateSetAside(UpdateSetAside): tag 202, level 10 => s.update_set_aside(at, c)?;
        ResumeHistory(ResumeHistory): tag 203, level 10 => s.resume_history(c);
        PutWildcardGroup(PutWildcardGroup): tag 210, level 10 =>
            s.put_group_spec(*c.spec, Some(c.wildcard)).unwrap_or_else(Outcome::Rejected);
        RecordDeletion(RecordDeletion): tag 211, level 10 => s.record_deletion(c)?;
        PutRollout(PutRollout): tag 220, level 11 => s.put_rollout(c);
        PopInRollout(Box<PopInRollout>): tag 221, level 11 => s.pop_in_rollout(at, &c)?;
        PutFormerReaders(PutFormerReaders): tag 222, level 11 => s.put_former_readers(c);
        SkipRetries(SkipRetries): tag 223, level 11 => s.dead_letter_applier().skip_retries(&c);
        ReleaseSegments(ReleaseSegments): tag 224, level 12 => s.release_segments(c);
        ExpireUnread(ExpireUnread): tag 225, level 12 => s.expire_unread(at, &c)?;
        KeepUnread(KeepUnread): tag 226, level 12 => s.keep_unread(&c);
        ForgetTopic(ForgetTopic): tag 227, level 12 => s.forget_topic(at, &c);
        RecordActivity(RecordActivity): tag 228, level 12 => s.record_activity(&c);
        ReturnDeadLetters(ReturnDeadLetters): tag 229, level 12 =>
            s.dead_letter_applier().return_dead_letters(at, &c)?;
        ChangeLanes(Box<ChangeLanes>): tag 230, level 12 => s.change_lanes(at, *c)?;
        HastenRetries(HastenRetries): tag 231, level 12 => s.hasten_retries(at, &c)?;
        RemoveLane(RemoveLane): tag 232, level 12 => s.remove_lane(c);
    }
}

struct Row {
    name: &'static str,
    /// The only tag, or the first and the last of a range.
    tags: &'static [u8],
    level: u32,
}

/// The level of a tag that no command has: it is never proposed.
const UNKNOWN: u32 = LEVEL + 1;

/// Feature levels by tag. A reused tag or an impossible level fails the build.
const LEVELS: [u32; 256] = {
    let mut levels = [UNKNOWN; 256];
    let mut rows = Command::ROWS;
    while let [row, rest @ ..] = rows {
        assert!(1 <= row.level && row.level <= LEVEL, "a command has a wrong level");
        let mut tag = row.tags[0] as usize;
        while tag <= row.tags[row.tags.len() - 1] as usize {
            assert!(levels[tag] == UNKNOWN, "two commands have the same tag");
            levels[tag] = row.level;
            tag += 1;
        }
        rows = rest;
    }
    levels
};

/// The feature level of the command with this tag.
pub fn level_of(tag: u8) -> u32 {
    LEVELS[usize::from(tag)]
}

/// The first tag of the command with this name.
pub fn tag_named(name: &str) -> Option<u8> {
    // An append has the first tag of the lite commands.
    let name = if name == "AppendLite" { "Lite" } else { name };
    Command::ROWS.iter().find(|row| row.name == name).map(|row| row.tags[0])
}

fn encode<C: Encoding>(tag: u8, command: &C) -> Vec<Bytes> {
    let mut out = BytesMut::with_capacity(128);
    if !C::HAS_TAGS {
        out.put_u8(tag);
    }
    command.encode(&mut out);
    let messages = command.messages();
    let mut parts = Vec::with_capacity(1 + messages.len());
    parts.push(out.freeze());
    parts.extend(messages.cloned());
    parts
}

fn decode<C: Encoding>(bytes: Bytes) -> Result<C, DecodeError> {
    let mut input = Input(bytes);
    if !C::HAS_TAGS {
        input.u8()?;
    }
    let command = C::decode(&mut input)?;
    input.end(command)
}

impl From<Sends> for Command {
    fn from(send: Sends) -> Self {
        match send {
            Sends::Append(send) => Self::Append(send),
            Sends::ManyKeys(send) => Self::AppendManyKeys(send),
            Sends::Delayed(send) => Self::AppendDelayed(send),
            Sends::Half(send) => Self::AppendHalf(send),
        }
    }
}

impl Command {
    /// The topic of a send that does not name the topic's version.
    pub(super) fn unplaced_send(&self) -> Option<&Topic> {
        match self {
            Self::Append(send) | Self::AppendManyKeys(AppendManyKeys(send)) => Some(&send.topic),
            Self::AppendDelayed(send) => Some(&send.topic),
            Self::AppendHalf(send) => Some(&send.topic),
            _ => None,
        }
    }

    /// Whether the command's changes may stay in memory after `apply` returns. That suits frequent
    /// commands, if no query needs their changes in the store.
    pub(super) fn may_defer_write(&self) -> bool {
        if let Self::PlacedSend(placed) = self {
            return !matches!(placed.send, Sends::Delayed(_));
        }
        if let Self::KeyedSend(keyed) = self {
            return !matches!(keyed.send, Sends::Delayed(_));
        }
        matches!(
            self,
            Self::Append(_)
                | Self::AppendManyKeys(_)
                | Self::Lite(LiteCommand::Append { .. })
                | Self::AppendHalf(_)
                | Self::EndTransaction(_)
                | Self::Pop(_)
                | Self::PopFifo(_)
                | Self::Ack(_)
                | Self::ChangeInvisible(_)
                | Self::Renew(_)
                | Self::ConfirmDeliveries(_)
                | Self::CommitOffset(_)
        )
    }
}

#[cfg(test)]
mod tests {
    use proto::{Timestamp, v2};

    use super::*;
    use crate::machine::catalog::commands::topics::QueueCounts;
    use crate::machine::catalog::{Subscribe, TopicConfig};

    #[test]
    fn golden() {
        let topic: Topic = "t".parse().unwrap();
        let config = TopicConfig {
            queues: 0,
            permission: v2::Permission::ReadWrite,
            accepts: vec![v2::MessageType::Normal],
            placement: vec![("b".parse().unwrap(), 0)],
            version: 7,
        };
        let counts = QueueCounts { read: 8, write: 4, permission: v2::Permission::Read };
        let subscribe =
            Subscribe { group: "g".parse().unwrap(), topic: topic.clone(), since: Timestamp(258) };
        let queues = PutQueues { topic: topic.clone(), config, counts };
        let group = subscribe.group.clone();
        let options = Bytes::from_static(b"\x10\x01");
        let commands: [(Command, &[u8]); 5] = [
            (
                Command::PutTopicOptions(PutTopicOptions {
                    queues: queues.clone(),
                    options: Bytes::from_static(b"\x08\x01"),
                }),
                b"\x8f\0\x01t\0\0\0\0\x04\x01\x01\0\x01\0\x01b\0\0\0\0\0\0\0\0\0\0\0\x07\
                  \0\0\0\x08\0\0\0\x04\x02\0\x02\x08\x01",
            ),
            (
                Command::PutGroupOptions(PutGroupOptions { group, options }),
                b"\x90\0\x01g\0\x02\x10\x01",
            ),
            (
                Command::PutQueues(queues),
                b"\x8c\0\x01t\0\0\0\0\x04\x01\x01\0\x01\0\x01b\0\0\0\0\0\0\0\0\0\0\0\x07\
                  \0\0\0\x08\0\0\0\x04\x02",
            ),
            (
                Command::AddSubscriptions(AddSubscriptions(vec![subscribe])),
                b"\x8d\0\x01\0\x01g\0\x01t\0\0\0\0\0\0\x01\x02",
            ),
            (Command::RemoveDrainedTopic(RemoveDrainedTopic { topic }), b"\x8e\0\x01t"),
        ];
        for (command, bytes) in commands {
            assert_eq!(command.encode().concat(), bytes);
            assert_eq!(Command::decode(Bytes::from_static(bytes)), Ok(command));
            for end in 1..bytes.len() {
                let cut = Bytes::from_static(&bytes[..end]);
                assert_eq!(Command::decode(cut), Err(DecodeError::Short));
            }
        }
    }

    #[test]
    fn an_unknown_tag_is_neither_decoded_nor_proposed() {
        let tag = 99;
        let error = Command::decode(Bytes::copy_from_slice(&[tag])).unwrap_err();
        assert_eq!(error, DecodeError::UnknownTag { tag });
        assert!(level_of(tag) > LEVEL);
    }

    /// Replicas of earlier releases rely on these.
    #[test]
    fn levels_never_change() {
        let tags = |level| (0..=u8::MAX).filter(|tag| level_of(*tag) == level).collect::<Vec<_>>();
        assert_eq!(tags(1).len(), 36);
        assert_eq!(tags(2), [23, 24]);
        assert_eq!(tags(3), [110]);
        assert_eq!(tags(4), [120, 121, 122, 123, 124]);
        assert_eq!(tags(5), [130, 131, 132, 133, 134]);
    }
}
