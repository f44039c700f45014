//! `DropTimers`: removes the timers of deleted topics.

use super::TimerApplier;
use crate::machine::base::{Outcome, TimerId, layout};
use crate::store;

/// Removes those of the timers whose topic no longer exists. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropTimers {
    pub timers: Vec<TimerId>,
}

layout! {
    struct DropTimers { timers }

    fn work(&self) -> usize {
        self.timers.len()
    }
}

impl DropTimers {
    pub const MAX_TIMERS: usize = 1024;
}

impl TimerApplier<'_> {
    pub(crate) fn drop_timers(&mut self, c: &DropTimers) -> Result<Outcome, store::Error> {
        for id in &c.timers {
            if let Some(timer) = self.timers.find(&*self.core.kv, *id)?
                && self.catalog.topics.find_id(timer.topic).is_none()
            {
                // Without a recall record, a new topic of that name would report it as delivered.
                self.timers.recall(&*self.core.kv, &mut self.core.batch, *id, timer.topic)?;
            }
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use proto::Timestamp;

    use super::*;
    use crate::machine::DeleteTopic;
    use crate::machine::apply::script::{Script, config, delayed, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::RecallOutcome;

    fn drop_timers(numbers: &[u64]) -> Command {
        let timers = numbers.iter().map(|&number| TimerId { due: Timestamp(0x9000), number });
        Command::DropTimers(DropTimers { timers: timers.collect() })
    }

    #[test]
    fn a_recreated_topic_keeps_its_own_timers() {
        let mut script = Script::with_queues(1);
        script.delayed(&[delayed(0x9000, message("old"))]);
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
        script.execute(put_topic("orders", config(1, 2)));
        script.delayed(&[delayed(0x9000, message("new"))]);

        script.execute(drop_timers(&[0, 0, 1, 2]));
        let mut script = script.restarted();
        assert_eq!(script.state.timers_pending(), 1);
        assert_eq!(script.at(0x9000).fires(9), [0x9000]);
        assert_eq!(script.recalls(0x9000, 0), RecallOutcome::Unknown);
    }

    #[test]
    fn golden() {
        let bytes = drop_timers(&[3]).encode().concat();
        let expected = "c3 0001 0000000000009000 0000000000000003";
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(drop_timers(&[3])));
    }
}
