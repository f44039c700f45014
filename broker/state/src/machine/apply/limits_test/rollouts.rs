//! Generates the commands of rollouts.

use proto::v2::FilterExpression;

use super::commands::Generator;
use crate::machine::apply::table::Command;
use crate::machine::rollouts::SetAsideAction::{Add, Remove, Resend};
use crate::machine::rollouts::{PutFilters, UpdateSetAside};

impl Generator<'_> {
    pub(super) fn rollout(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();
        if self.one_in(3) {
            let filters = (0..self.one_of([0, 2, 20])).map(|_| FilterExpression {
                r#type: self.one_of([1, 2, 9]),
                expression: self.one_of(["a", "a > 1", ""]).to_owned(),
            });
            return Command::PutFilters(PutFilters { group, topic, filters: filters.collect() });
        }

        let queue = self.queue(&topic);
        let action = self.one_of([Add, Add, Remove, Resend]);
        let offsets = (0..self.one_of([0, 1, 8])).map(|_| self.offset(&topic, queue)).collect();
        Command::UpdateSetAside(UpdateSetAside { group, topic, queue, action, offsets })
    }
}
