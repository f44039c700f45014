//! Tests of the access control checker: revocations.

use super::builder::{History, refused, unknown};
use crate::checker::{Kind, Validity, acl};
use crate::history::{Call, Failure, Outcome, Response, Revocation};

const GRANTED: Outcome = Outcome::Ok(Response::Grant {});
const REVOKED: Outcome = Outcome::Ok(Response::Revoke {});
const SERVED: Outcome = Outcome::Ok(Response::Probe {});

impl History {
    fn grants(self, at: u64, outcome: Outcome) -> Self {
        self.op([at, at + 10], Call::Grant { user: "app".into() }, outcome)
    }

    fn probes(self, at: u64, outcome: Outcome) -> Self {
        self.op([at, at + 10], Call::Probe { user: "app".into(), route: false }, outcome)
    }
}

/// The revocation ends at 1,000 ms.
fn run(grant: Outcome, revocation: Outcome) -> History {
    let revoke = Call::Revoke { user: "app".into(), by: Revocation::DeleteUser };
    History::new().grants(0, grant).op([990, 1_000], revoke, revocation)
}

#[test]
fn a_revocation_holds_after_five_seconds_until_a_possible_grant() {
    let undone = |run: History| run.anomalies(acl::check) == [(Kind::RevocationUndone, 1)];
    let revoked = || run(GRANTED, REVOKED);
    assert!(!undone(revoked().probes(5_999, SERVED)));
    assert!(undone(revoked().probes(6_000, SERVED)));
    assert!(undone(revoked().grants(7_000, refused()).probes(8_000, SERVED)));
    assert!(undone(revoked().probes(8_000, SERVED).grants(8_011, GRANTED)));
    assert!(!undone(revoked().probes(8_000, SERVED).grants(8_009, unknown())));
    assert!(!undone(run(unknown(), REVOKED).probes(8_000, SERVED)));
    assert!(!undone(run(GRANTED, unknown()).probes(8_000, SERVED)));
}

#[test]
fn a_run_must_show_both_service_and_refusal() {
    let denied = || Outcome::Failed(Failure { code: 40_100, text: String::new() });
    let validity = |before, after| {
        let run = run(GRANTED, REVOKED).probes(500, before).probes(7_000, after);
        run.check(acl::check).validity()
    };
    assert_eq!(validity(SERVED, denied()), Validity::Valid);
    assert_eq!(validity(denied(), denied()), Validity::Unknown);
    assert_eq!(validity(SERVED, refused()), Validity::Unknown);
}
