//! Generates the commands of rollouts.

use proto::v2::FilterExpression;

use super::Generator;
use crate::machine::apply::table::Command;
use crate::machine::pop::commands::{OffsetsByQueue, PopInRollout};
use crate::machine::replay::PutFilters;
use crate::machine::rollouts::FilterStatus::{Awaited, Departed, Released};
use crate::machine::rollouts::SetAsideAction::{Add, Remove, Resend};
use crate::machine::rollouts::{FilterList, PutRollout, UpdateSetAside};

impl Generator<'_> {
    pub(super) fn rollout(&mut self) -> Command {
        if self.one_in(3) {
            return self.filters();
        }
        if self.one_in(3) {
            return self.pop_in_rollout();
        }

        let group = self.group();
        let topic = self.topic();
        let queue = self.queue(&topic);
        let action = self.one_of([Add, Add, Remove, Resend]);
        let offsets = (0..self.one_of([0, 1, 8])).map(|_| self.offset(&topic, queue)).collect();
        Command::UpdateSetAside(UpdateSetAside { group, topic, queue, action, offsets })
    }

    fn filters(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();

        let mut list = FilterList { filters: Vec::new(), has_locked: self.one_in(2) };
        for _ in 0..self.one_of([0, 2, 20]) {
            let r#type = self.one_of([1, 2, 9]);
            let expression = self.one_of(["a", "a > 1", ""]).to_owned();
            let status = self.one_of([Awaited, Departed, Released]);
            list.filters.push((FilterExpression { r#type, expression }, status));
        }

        if self.one_in(2) {
            Command::PutFilters(PutFilters { group, topic, filters: list.expressions() })
        } else {
            Command::PutRollout(PutRollout { group, topic, list })
        }
    }

    fn pop_in_rollout(&mut self) -> Command {
        let pop = match self.pop() {
            Command::Pop(pop) => pop,
            other => return other,
        };

        let mut set_aside = OffsetsByQueue::new();
        for pick in &pop.picks {
            let offsets = (0..self.one_of([0, 1, 8])).map(|_| self.offset(&pop.topic, pick.queue));
            set_aside.insert(pick.queue, offsets.collect());
        }
        Command::PopInRollout(Box::new(PopInRollout { pop, set_aside }))
    }
}
