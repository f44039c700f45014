//! Generates grants and revocations of a user's permission, and requests as that user throughout.

use std::ops::Range;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, MS};
use crate::history::{Call, Outcome, Revocation};

/// How long a permission stays granted, and how long revoked: well beyond the 5 s that a revocation
/// may take.
const GRANTED: Range<u64> = 500 * MS..3_000 * MS;
const REVOKED: Range<u64> = 7_000 * MS..14_000 * MS;
const REVOCATIONS: [Revocation; 4] = [
    Revocation::DeleteUser,
    Revocation::DisableUser,
    Revocation::DeletePolicies,
    Revocation::ChangeSecret,
];

/// One user at a time, with its administrator.
#[derive(Debug)]
pub struct Tenant {
    number: u32,
    generation: u32,
    granted: bool,
    /// When the next change is due, in ns; `None` right after a change.
    due: Option<u64>,
}

impl Tenant {
    #[must_use]
    pub fn new(number: u32) -> Self {
        Self { number, generation: 0, granted: false, due: Some(0) }
    }
}

impl Generator for Tenant {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let user = format!("tenant-{}-{}", self.number, self.generation);
        let lasts = if self.granted { GRANTED } else { REVOKED };
        let due = *self.due.get_or_insert_with(|| now + random.random_range(lasts));
        Some(if now < due || draining {
            Call::Probe { user, route: random.random() }
        } else if self.granted {
            Call::Revoke { user, by: REVOCATIONS[random.random_range(0..REVOCATIONS.len())] }
        } else {
            Call::Grant { user }
        })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        match (call, outcome) {
            (Call::Grant { .. } | Call::Revoke { .. }, Outcome::Ok(_)) => {
                self.granted = !self.granted;
                self.due = None;
            }
            // It may take effect at any time, so no later revocation of this user could be checked.
            (Call::Grant { .. }, Outcome::Unknown(_)) => self.generation += 1,
            _ => {}
        }
    }
}
