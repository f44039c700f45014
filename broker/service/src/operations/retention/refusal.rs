//! Decides which topics are refused for lack of space, and words the reason.
//!
//! Once nothing more may be deleted, a topic is refused while its backlog is larger than the room
//! that is left. So the largest backlogs stop first, and each leaves room for the smaller ones.

use gateway_core::auth::AuthMode;
use proto::queues::is_internal;
use proto::remoting::retrying_group;
use proto::units::display_size;

use super::RetentionOps;
use super::holds::Hold;
use super::limits::TopicLimits;
use super::queues::{Heads, Survey};
use crate::replica::Error;
use crate::replica::disk::rounded_size;

impl TopicLimits {
    /// Retries and dead letters are never refused for their backlog, since consumers send them to
    /// make progress.
    pub(super) fn may_be_refused(&self) -> bool {
        !self.protection.expires_unread && !is_internal(&self.topic)
    }
}

impl RetentionOps {
    /// Whether a refusal may name another topic and its consumer group. With access control, the
    /// sender may not be allowed to know them.
    pub(super) fn may_name_others(&self) -> bool {
        self.replica.effective_config().config.auth.mode == AuthMode::Off
    }

    /// Says why the messages of a topic must stay, and what an operator can do.
    pub(super) async fn describe_backlog(
        &self,
        limits: &TopicLimits,
        survey: &Survey,
        heads: &mut Heads,
    ) -> Result<String, Error> {
        let topic = &limits.topic;
        if survey.pending > survey.unread {
            return Ok(format!(
                "topic {topic} holds {} delayed and half messages, which `mqadmin timerList -t \
                 {topic}` and `mqadmin txList -t {topic}` list; recall or decide them, or add space",
                survey.pending
            ));
        }

        let holds = self.backlogs(limits, heads).await?;
        Ok(match &holds[..] {
            [] => format!(
                "no consumer group has an offset in topic {topic}, so its {} messages count as \
                 unread; consume them, or give them up with `mqadmin purgeMessages -t {topic} -e \
                 now`, or for good with `mqadmin updateTopic -t {topic} --expireUnread true`, which \
                 takes log.retention_grace",
                survey.unread
            ),
            [largest] => describe_hold(largest),
            [largest, others @ ..] => format!(
                "{}; {} more consumer groups have a backlog there",
                describe_hold(largest),
                others.len()
            ),
        })
    }
}

pub(super) fn topic_limit(limits: &TopicLimits) -> String {
    let size = display_size(limits.retention.bytes);
    format!("topic {} has reached its size limit of {size} (--retentionBytes)", limits.topic)
}

pub(super) fn log_limit(bytes: u64) -> String {
    format!("the log has reached its size limit of {} (log.retention_bytes)", display_size(bytes))
}

fn describe_hold(hold: &Hold) -> String {
    let Hold { topic, group, messages, .. } = hold;
    let size = rounded_size(hold.bytes);
    if hold.is_dead_letters {
        return format!(
            "consumer group {group} has {messages} dead letters ({size}); send them again with \
             `mqadmin dlqRedrive -g {group}`, or give them up with `mqadmin discardDeadLetters -g {group}`"
        );
    }

    // A consumer group that is running, or that owns the retries, cannot forget the topic.
    let is_bound = hold.has_members || retrying_group(topic).as_ref() == Some(group);
    let command = if is_bound { "skipAccumulatedMessage" } else { "forgetTopic" };
    format!(
        "consumer group {group} has not consumed {messages} messages ({size}) of topic {topic}; let \
         it consume them, or give them up with `mqadmin {command} -g {group} -t {topic}`, or for good \
         with `mqadmin updateSubGroup -g {group} --expireUnread true`, which takes log.retention_grace"
    )
}
