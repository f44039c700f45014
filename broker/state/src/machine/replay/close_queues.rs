//! `CloseQueues`, which erases the queues that drained after `PutTopic` had lowered their count.

use proto::Topic;

use crate::machine::base::{Outcome, Rejection, layout};
use crate::machine::state::State;
use crate::store;

/// Removes drained queues beyond a topic's queue count, highest id first. Does nothing if there are
/// none. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseQueues {
    pub topic: Topic,
}

layout!(struct CloseQueues { topic });

impl State {
    pub(crate) fn close_queues(&mut self, c: CloseQueues) -> Result<Outcome, store::Error> {
        let Some(id) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        if self.close_drained(id)? {
            self.catalog.topic_changed(&mut self.core, c.topic);
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use proto::QueueId;

    use super::*;
    use crate::machine::apply::script::{
        Script, append, config, handle, message, pick, pop, put_topic, topic,
    };
    use crate::machine::apply::table::Command;

    fn put(queues: u32, version: u64) -> Command {
        put_topic("orders", config(queues, version))
    }

    fn close() -> Command {
        Command::CloseQueues(CloseQueues { topic: topic() })
    }

    fn readable(script: &Script) -> u32 {
        script.state.topic(&topic()).unwrap().readable()
    }

    #[test]
    fn a_queue_that_is_to_go_takes_nothing_and_is_read_until_it_is_drained() {
        let mut script = Script::with_queues(3);
        (0..3).for_each(|queue| drop(script.appends(queue, &[message("m")])));
        assert_eq!(script.execute(put(1, 2)), Outcome::TopicPut { created: false, version: 2 });
        let refused = Outcome::Rejected(Rejection::QueueNotFound { queues: 1 });
        assert_eq!(script.appends(1, &[message("late")]), refused);
        script.execute(close());
        assert_eq!(readable(&script), 3, "nobody has consumed it");

        let picks = vec![pick(1, 0..1, &[0]), pick(2, 0..1, &[0])];
        let granted = script.pops(pop("worker", picks));
        script.execute(close());
        assert_eq!(readable(&script), 3, "it is in flight");
        script.acks(&[handle(&granted[1])]);
        script.execute(close());
        assert_eq!(readable(&script), 2, "the other one is in flight");
        let mut script = script.restarted();
        assert_eq!(readable(&script), 2);
        script.acks(&[handle(&granted[0])]);
        script.execute(close());
        assert_eq!(readable(&script), 1);
        assert_eq!(script.state.topic(&topic()).unwrap().offsets(QueueId(1)), None);
    }

    #[test]
    fn empty_queues_go_at_once() {
        let mut script = Script::with_queues(8);
        script.execute(put(2, 2));
        assert_eq!(readable(&script), 2);
        assert_eq!(readable(&script.restarted()), 2);
    }

    #[test]
    fn a_queue_that_comes_back_goes_on_where_it_ended() {
        let mut script = Script::with_queues(2);
        script.appends(1, &[message("a"), message("b")]);
        let granted = script.pops(pop("worker", vec![pick(1, 0..2, &[0, 1])]));
        script.acks(&[handle(&granted[0]), handle(&granted[1])]);
        script.execute(put(1, 2));
        assert_eq!(readable(&script), 1);
        let mut script = script.restarted();
        script.execute(put(2, 3));
        script.execute(append(1, &[message("c")]));
        let offsets = script.state.topic(&topic()).unwrap().offsets(QueueId(1)).unwrap();
        assert_eq!(offsets.start.0..offsets.end.0, 2..3);
        assert_eq!(script.pops(pop("worker", vec![pick(1, 2..3, &[2])])).len(), 1);
    }
}
