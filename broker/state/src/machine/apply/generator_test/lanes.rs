//! Generates the commands of lanes.

use prost::Message as _;
use proto::admin::{GroupOptions, LaneSpec};
use proto::v2::FilterExpression;
use proto::{ConsumerGroup, Timestamp, remoting};

use super::Generator;
use crate::machine::apply::table::Command;
use crate::machine::lanes::{ChangeLanes, HastenRetries, LaneChange, LaneReturn, RemoveLane};
use crate::machine::{PutGroupSpec, TimerId, Versioned};

impl Generator<'_> {
    pub(super) fn lanes(&mut self) -> Command {
        let known = self.state.catalog.lanes.by_name().iter().next();
        let known = known.map(|(lane, settings)| (lane.clone(), settings.base.clone()));
        let Some((lane, base)) = known.filter(|_| !self.one_in(8)) else { return self.put_lane() };

        let topic = self.topic();
        let change = match self.one_of([0, 0, 0, 1, 1, 2, 2, 3, 3, 4, 5]) {
            0 => {
                let expression = self.one_of(["*", "a", "||"]).to_owned();
                LaneChange::Open { lane, filters: vec![FilterExpression { r#type: 1, expression }] }
            }
            1 => LaneChange::Close(lane),
            2 => {
                let queue = self.queue(&topic);
                let [next, first, second, third] = [(); 4].map(|()| self.offset(&topic, queue));
                let copied = Vec::from_iter(self.one_in(4).then_some(third));
                LaneChange::Return(LaneReturn {
                    lane,
                    queue,
                    next,
                    offsets: vec![first, second],
                    copied,
                })
            }
            3 => LaneChange::Tidy,
            4 => return self.hasten_retries(lane),
            _ => return Command::RemoveLane(RemoveLane { lane }),
        };
        Command::ChangeLanes(ChangeLanes { base, topic, change }.into())
    }

    fn put_lane(&mut self) -> Command {
        let base = self.group().to_string();
        let lane = LaneSpec { base, percent: Some(self.one_of([5, 100])), ..Default::default() };
        let options =
            GroupOptions { version: self.version(), lane: Some(lane), ..Default::default() };

        let value = options.encode_to_vec().into();
        let options = Some(Versioned { version: options.version, value });
        let group = self.group();
        let put = PutGroupSpec {
            group,
            is_copy: false,
            config: None,
            enabled: None,
            options,
            attributes: None,
        };
        Command::PutGroupSpec(put.into())
    }

    fn hasten_retries(&mut self, group: ConsumerGroup) -> Command {
        let first = TimerId { due: Timestamp(0), number: 0 };
        let page = self.state.timer_page(&remoting::retry_topic(&group), first, 4, 100).unwrap();

        let timers = page.timers.iter().map(|pending| pending.timer).chain([first]).collect();
        Command::HastenRetries(HastenRetries { group, timers })
    }
}
