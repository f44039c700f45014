//! The limit on concurrent faults.

use std::collections::{BTreeMap, BTreeSet};

/// Tracks the nodes that each active fault impairs.
#[derive(Debug)]
pub(super) struct Budget {
    nodes: usize,
    held: BTreeMap<u64, Reservation>,
}

#[derive(Debug)]
struct Reservation {
    nodes: BTreeSet<usize>,
    /// No other fault may impair nodes at the same time.
    exclusive: bool,
}

impl Budget {
    pub(super) fn of(nodes: usize) -> Self {
        Self { nodes, held: BTreeMap::new() }
    }

    pub(super) fn impaired(&self) -> BTreeSet<usize> {
        self.held.values().flat_map(|reservation| reservation.nodes.iter().copied()).collect()
    }

    /// Reserves nodes for a fault. Succeeds if none of them is impaired and a majority stays
    /// healthy, or if the fault is `exclusive` and no other fault impairs a node.
    pub(super) fn reserve(&mut self, fault: u64, nodes: &BTreeSet<usize>, exclusive: bool) -> bool {
        let others = !self.impaired().is_empty() || self.held.values().any(|held| held.exclusive);
        let impaired = self.impaired();
        let together: BTreeSet<usize> = impaired.union(nodes).copied().collect();
        let majority_is_healthy = together.len() * 2 < self.nodes;
        let safe = match (exclusive, nodes.is_empty()) {
            (true, _) => !others,
            (false, true) => true,
            (false, false) => {
                !self.held.values().any(|s| s.exclusive)
                    && majority_is_healthy
                    && impaired.is_disjoint(nodes)
            }
        };
        if safe {
            self.held.insert(fault, Reservation { nodes: nodes.clone(), exclusive });
        }
        safe
    }

    pub(super) fn release(&mut self, fault: u64) {
        self.held.remove(&fault);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Budget;

    #[test]
    fn a_majority_stays_healthy_unless_the_fault_is_exclusive() {
        let mut budget = Budget::of(3);
        let one = BTreeSet::from([0]);
        let two = BTreeSet::from([1]);
        let all = BTreeSet::from([0, 1, 2]);
        assert!(budget.reserve(1, &one, false));
        assert!(!budget.reserve(2, &two, false), "two of three");
        assert!(!budget.reserve(2, &one, false), "already impaired");
        assert!(budget.reserve(3, &BTreeSet::new(), false), "impairs no node");
        assert!(!budget.reserve(4, &all, true), "another fault is active");
        budget.release(1);
        assert!(budget.reserve(4, &all, true));
        assert!(!budget.reserve(5, &one, false));
        assert!(budget.reserve(6, &BTreeSet::new(), false), "impairs no node");
        budget.release(4);
        assert!(budget.reserve(5, &one, false));
        let mut five = Budget::of(5);
        assert!(five.reserve(1, &one, false) && five.reserve(2, &two, false));
        assert!(!five.reserve(3, &BTreeSet::from([2]), false));
    }
}
