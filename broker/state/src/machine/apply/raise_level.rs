//! Applies `RaiseLevel`: the feature level that all replicas support.

use crate::machine::base::level::{RaiseLevel, WIDE_TICKETS};
use crate::machine::base::{self, Outcome};
use crate::machine::state::State;

impl State {
    /// The feature level of the group.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.core.level
    }

    /// Decoding has already rejected any level that this process does not support.
    pub(super) fn raise_level(&mut self, c: RaiseLevel) -> Outcome {
        if c.level > self.core.level {
            if self.core.level < WIDE_TICKETS && WIDE_TICKETS <= c.level {
                self.catalog.begin_wide_tickets(&mut self.core);
            }
            self.core.level = c.level;
            self.subscriptions.set_level(c.level);
            base::keys::level::put(&mut self.core.batch, c.level);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::Script;

    #[test]
    fn a_level_rises_and_is_kept() {
        let mut script = Script::new();
        assert_eq!(script.state.level(), 1);
        let digest = script.state.digest();
        // Decoding rejects unsupported levels; the state does not check them.
        script.state.core.level = 0;
        assert_eq!(script.state.raise_level(RaiseLevel { level: 1 }), Outcome::Done);
        assert_eq!(script.state.raise_level(RaiseLevel { level: 0 }), Outcome::Done);
        assert_eq!(script.state.level(), 1);
        assert_eq!(script.state.digest(), digest);
        script.state.flush().unwrap();
        assert_eq!(script.restarted().state.level(), 1);
    }
}
