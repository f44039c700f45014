//! Applies `DeleteTopic`: removes a topic and all state that refers to it.

use proto::{QueueId, QueueOffset};

use crate::machine::base::keys::purge;
use crate::machine::base::{Outcome, Rejection, level};
use crate::machine::catalog::{DeleteTopic, QuotaTarget, SettingKind};
use crate::machine::state::State;
use crate::machine::transactions;
use crate::store::TopicId;

impl State {
    /// Deletes a topic whether or not it is drained. A later topic of this name gets another id.
    pub(crate) fn delete_topic(&mut self, c: DeleteTopic) -> Outcome {
        let Some(id) = self.catalog.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        self.catalog.add_topic_tombstone(&mut self.core, &c.topic);

        // 1. End the work in progress on the topic's messages.
        for group in self.subscriptions.groups_of(id) {
            self.subscriptions.end(group, id);
            purge::subscription(&mut self.core.batch, group, id);
        }
        self.drop_transactions_of(id);

        // 2. Release its messages, and the limits that are stored under its name.
        self.catalog.remove_quota(&mut self.core, &QuotaTarget::Topic(c.topic.clone()));
        self.queues.retained.forget(id);
        self.catalog.remove_setting_version(
            &mut self.core,
            SettingKind::Retention,
            c.topic.to_string(),
        );
        self.forget_queues(id);

        // 3. Fence the offsets that clients still hold, while the queues' ends are still known.
        self.admissions.remove_topic(&mut self.core.batch, id);
        if self.core.level >= level::FORKS {
            let ends = self.catalog.topics.get(id).heads().iter().map(|head| head.max);
            let highest_end = ends.max().unwrap_or_default();
            self.forks.add_deletion(&mut self.core.batch, &c.topic, self.core.stamp, highest_end);
        }

        // 4. Remove the other records under its id, and then the topic itself.
        self.absences.remove_topic(&mut self.core.batch, id);
        self.catalog.lite.topics.remove(&id);
        self.catalog.topic_options.remove(&mut self.core.batch, id.0);
        self.catalog.other_hosts.remove(&mut self.core.batch, id.0);
        self.catalog.placements.remove(&mut self.core.batch, id);
        self.rollouts.remove_topic(&mut self.core.batch, id);
        self.catalog.lanes.remove_topic(&mut self.core.batch, id);
        self.queues.key_windows.forget(id);
        self.catalog.topics.remove(id);

        // 5. Drop its objects. The tier deletes its own record only for a topic that is gone.
        self.tier_applier().drop_all(id);

        purge::topic(&mut self.core.batch, id);
        self.catalog.topic_changed(&mut self.core, c.topic);
        Outcome::Done
    }

    /// Drops a topic's unresolved transactions without a verdict, so they are no longer checked.
    fn drop_transactions_of(&mut self, topic: TopicId) {
        for number in self.transactions.of_topic(topic) {
            self.transactions.take(number);
            transactions::keys::half::delete(&mut self.core.batch, number);
        }
        self.transactions.keys.remove_topic(&mut self.core.batch, topic);
    }

    /// Removes what memory holds of a topic's queues and entries. Ranges spare the other topics.
    fn forget_queues(&mut self, topic: TopicId) {
        let last = QueueId(u32::MAX);
        let queues = || (topic, QueueId(0))..=(topic, last);
        let entries = || (topic, QueueId(0), QueueOffset(0))..=(topic, last, QueueOffset(u64::MAX));

        self.queues.grown.extract_if(queues(), |_, _| true).for_each(drop);
        self.queues.moved.extract_if(entries(), |_, _| true).for_each(drop);
        self.queues.histories.shifts.extract_if(entries(), |_, _| true).for_each(drop);
        self.restore_points.extract_if(queues(), |_, _| true).for_each(drop);

        self.dead_letters.copies.forget(topic);
        self.dead_letters.origins.extract_if(entries(), |_, _| true).for_each(drop);
        self.dead_letters.resent.extract_if(entries(), |_| true).for_each(drop);
        self.dead_letters.redriven.extract_if(queues(), |_, _| true).for_each(drop);
        self.dead_letters.exclusive.extract_if(entries(), |_, _| true).for_each(drop);
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{
        self, Script, ack, config, group, handle, message, pick, pop, put_topic, topic,
    };
    use crate::machine::apply::table::Command;
    use crate::machine::base::{AckOutcome, Effect, limits};
    use crate::machine::catalog::{PutQuota, Quota, TopicConfig};
    use crate::machine::queues::NewMessage;

    fn delete() -> Command {
        Command::DeleteTopic(DeleteTopic { topic: topic() })
    }

    #[test]
    fn a_topic_goes_with_all_that_refers_to_it() {
        let mut script = Script::new();
        let empty = script.state.digest();
        script.execute(put_topic("orders", config(2, 1)));
        let keyed = NewMessage { key_hashes: vec![7], dedupe: Some(1), ..message("m") };
        script.appends(0, &[keyed, message("n")]);
        script.pops_range(0..2);
        assert_eq!(script.execute(delete()), Outcome::Done);
        assert_eq!(script.effects, [Effect::TopicChanged { topic: topic() }]);
        let mut script = script.restarted();
        let state = &script.state;
        assert!(state.topic(&topic()).is_none());
        assert_eq!(state.topics().count(), 0);
        assert_eq!(state.all_progress(&group()).count(), 0);
        assert!(state.find_by_key(&topic(), 7, 9).unwrap().is_empty());
        assert_eq!(state.next_due(&group(), &topic()), None);
        assert_ne!(state.digest(), empty);
        let rejected = Outcome::Rejected(Rejection::TopicNotFound);
        assert_eq!(script.execute(delete()), rejected);
        assert_eq!(script.execute(ack(&[])), rejected);
    }

    #[test]
    fn a_topic_of_the_same_name_is_another_one() {
        let mut script = Script::with_messages(3);
        let old: Vec<_> = script.pops_range(0..3).iter().map(handle).collect();
        script.acks(&old[..1]);
        script.execute(delete());
        script.execute(put_topic("orders", config(1, 1)));
        assert_eq!(script.progress(), (0, 0, 0));
        let repeated = NewMessage { dedupe: Some(5), ..message("new") };
        script.appends(0, &vec![repeated; 1]);
        script.appends(0, &[message("new"), message("new")]);
        let new = script.pops_range(0..3);
        assert_eq!(script.acks(&old), [AckOutcome::InvalidHandle; 3]);
        let new: Vec<_> = new.iter().map(handle).collect();
        assert_eq!(script.acks(&new), [AckOutcome::Acked; 3]);
        assert_eq!(script.acks(&old), [AckOutcome::InvalidHandle; 3], "consumed, but not theirs");
        let mut script = script.restarted();
        assert_eq!(script.acks(&old), [AckOutcome::InvalidHandle; 3]);
        assert_eq!(script.acks(&new), [AckOutcome::Acked; 3]);
    }

    #[test]
    fn sends_to_the_old_topic_are_not_remembered_for_the_new_one() {
        let mut script = Script::with_queues(1);
        let sent = NewMessage { dedupe: Some(5), ..message("m") };
        script.appends(0, std::slice::from_ref(&sent));
        script.execute(delete());
        script.execute(put_topic("orders", config(1, 1)));
        script.appends(0, &[sent]);
        let offsets = script.state.topic(&topic()).unwrap().offsets(QueueId(0)).unwrap();
        assert_eq!(offsets.end, QueueOffset(1));
    }

    #[test]
    fn deleting_gives_its_queues_back() {
        let mut script = Script::new();
        for version in 1..4 {
            let all = TopicConfig { queues: limits::QUEUES, ..config(1, version) };
            let outcome = script.execute(put_topic("orders", all));
            assert_eq!(outcome, Outcome::TopicPut { created: true, version });
            script.execute(delete());
        }
    }

    #[test]
    fn an_append_and_a_deletion_in_one_go_leave_nothing() {
        let mut script = Script::with_queues(1);
        let append = script::append(0, &[message("m")]);
        script.execute_all(vec![
            append.clone(),
            delete(),
            put_topic("orders", config(1, 1)),
            append,
        ]);
        let script = script.restarted();
        let entries = script.state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap();
        assert_eq!(entries.len(), 1);
    }

    #[test]
    fn other_topics_keep_what_they_have() {
        let mut script = Script::with_messages(2);
        script.execute(put_topic("bills", config(1, 1)));
        let of = QuotaTarget::Topic("bills".parse().unwrap());
        let quota = Quota { messages_per_second: 1, bytes_per_second: 0 };
        script.execute(Command::PutQuota(PutQuota { of: of.clone(), quota }));
        script.pops(pop("worker", vec![pick(0, 0..2, &[1])]));
        let other = Command::DeleteTopic(DeleteTopic { topic: "bills".parse().unwrap() });
        assert_eq!(script.execute(other), Outcome::Done);
        assert_eq!(script.state.quota(&of), Quota::default());
        assert_eq!(script.restarted().progress(), (2, 1, 1));
    }
}
