//! Tests of the transaction checker: messages are visible to all from their commit on, and are
//! checked until resolved.

use super::builder::{self, History, fault, message as m, refused, unknown};
use crate::checker::{Kind, txn};
use crate::history::{Call, Outcome, Resolution, Response};
use Resolution::{Commit, Rollback};

impl History {
    fn prepares(self, when: [u64; 2], outcome: Outcome) -> Self {
        self.op(when, builder::half(m(1)), outcome)
    }

    fn decides(self, at: u64, resolution: Resolution) -> Self {
        self.ok([at, at], Call::Decide { tx: m(1), resolution }, Response::Decide {})
    }

    fn ends(self, when: [u64; 2], resolution: Resolution, outcome: Outcome) -> Self {
        self.op(when, Call::End { tx: m(1), resolution }, outcome)
    }

    /// A transaction check, with the producer's response.
    fn checked(self, when: [u64; 2], resolution: Resolution) -> Self {
        self.ok(when, Call::Check { tx: m(1) }, Response::Check { resolution })
    }

    fn delivered(self, when: [u64; 2]) -> Self {
        self.gets(when, &[m(1)])
    }

    fn check_txn(&self) -> Vec<(Kind, u64)> {
        self.anomalies(txn::check)
    }

    /// The anomalies if the group is drained without receiving the message.
    fn undelivered(self) -> Vec<(Kind, u64)> {
        self.drains(900).check_txn()
    }
}

fn ok() -> Outcome {
    Outcome::Ok(Response::End {})
}

fn half() -> History {
    History::new().prepares([0, 10], Outcome::Ok(Response::Prepare {}))
}

const LOST: [(Kind, u64); 2] = [(Kind::LostCommit, 1), (Kind::Unbalanced, 1)];

#[test]
fn a_transaction_is_invisible_before_its_commit() {
    let came = |ended| half().ends([20, 30], Commit, ok()).delivered([15, ended]).check_txn();
    assert_eq!(came(20), []);
    assert_eq!(came(19), [(Kind::EarlyHalf, 1)]);
    assert_eq!(half().delivered([15, 20]).check_txn(), [(Kind::EarlyHalf, 1)]);
    let refusal = half().ends([12, 13], Commit, refused()).delivered([15, 20]);
    assert_eq!(refusal.check_txn(), [(Kind::EarlyHalf, 1)]);
    assert_eq!(half().checked([12, 13], Commit).delivered([15, 20]).check_txn(), []);
}

#[test]
fn a_rolled_back_transaction_is_never_delivered() {
    let phantom = [(Kind::PhantomCommit, 1)];
    assert_eq!(half().ends([20, 30], Rollback, ok()).delivered([40, 50]).check_txn(), phantom);
    assert_eq!(half().decides(15, Rollback).delivered([40, 50]).check_txn(), phantom);
    let decided = half().decides(15, Commit).delivered([40, 50]);
    assert_eq!(decided.check_txn(), [(Kind::EarlyHalf, 1)]);
    // A commit was invoked too, and may have won.
    let both = half().decides(15, Rollback).ends([20, 30], Commit, unknown()).delivered([40, 50]);
    assert_eq!(both.check_txn(), []);
    let drained = half().decides(15, Rollback).delivered([40, 50]).drains(900);
    assert_eq!(drained.check_txn(), [(Kind::PhantomCommit, 1), (Kind::Unbalanced, 1)]);
}

#[test]
fn only_one_outcome_is_confirmed() {
    let ends = |second| half().ends([20, 30], Commit, ok()).ends([40, 50], Rollback, second);
    assert_eq!(ends(ok()).check_txn(), [(Kind::Conflict, 1)]);
    assert_eq!(ends(unknown()).check_txn(), []);
}

#[test]
fn a_committed_transaction_is_delivered() {
    assert_eq!(half().ends([20, 30], Commit, ok()).undelivered(), [(Kind::LostCommit, 1)]);
    assert_eq!(half().ends([20, 30], Rollback, ok()).undelivered(), []);
    let dead =
        half().decides(15, Commit).ends([20, 30], Commit, ok()).dead_letters([40, 50], &[m(1)]);
    assert_eq!(dead.undelivered(), []);
    // The producer's decision counts, because checks repeat until it responds.
    let decided = || half().decides(15, Commit);
    assert_eq!(decided().undelivered(), LOST);
    assert_eq!(half().decides(15, Rollback).undelivered(), []);
    let parked =
        |run: History| run.ok([50, 60], Call::Parked {}, Response::Parked { txs: vec![m(1)] });
    assert_eq!(parked(decided()).undelivered(), [], "it was parked");
    assert_eq!(parked(half().decides(15, Commit).ends([20, 30], Commit, ok())).undelivered(), LOST);
    let never = History::new().prepares([0, 10], unknown()).decides(15, Commit);
    assert_eq!(never.undelivered(), [], "there may be no half message");
    let open = half().ends([20, 30], Commit, ok()).check(txn::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "the group was not drained");
    assert_eq!((open.counts["transactions"], open.counts.get("checks")), (1, Some(&0)));
}

#[test]
fn the_total_balance_is_conserved() {
    let came = |run: History| run.delivered([40, 50]).drains(900).check_txn();
    assert_eq!(came(half().decides(15, Commit).ends([20, 30], Commit, ok())), []);
    // If both outcomes were requested, the producer's decision is ignored.
    let both = || half().decides(15, Rollback).ends([20, 30], Rollback, unknown());
    assert_eq!(came(both().ends([20, 30], Commit, unknown())), []);
    assert_eq!(both().ends([20, 30], Commit, unknown()).undelivered(), []);
    assert_eq!(both().ends([20, 30], Commit, ok()).undelivered(), LOST);
    // An indeterminate check response carries the producer's decision.
    let checked = |run: History| run.op([20, 30], Call::Check { tx: m(1) }, unknown());
    assert_eq!(came(checked(half().decides(15, Commit))), []);
    assert_eq!(checked(half()).delivered([40, 50]).check_txn(), [(Kind::EarlyHalf, 1)]);
    let refusal = half().decides(15, Commit).op([20, 30], Call::Check { tx: m(1) }, refused());
    assert_eq!(refusal.delivered([40, 50]).check_txn(), [(Kind::EarlyHalf, 1)]);
}

#[test]
fn a_transaction_is_not_checked_long_after_its_end() {
    // A check may still arrive within the check interval plus the redelivery slack.
    let checked =
        |run: History, began| run.ends([20, 30], Commit, ok()).checked([began, began + 1], Commit);
    assert_eq!(checked(half(), 33_030).check_txn(), []);
    assert_eq!(checked(half(), 33_031).check_txn(), [(Kind::CheckAfterResolve, 1)]);
    let faulty = half().inject(&fault("kill", "n2"), [50, 50, 60]).ready(70);
    let finding = checked(faulty, 33_031).check(txn::check);
    assert_eq!((finding.anomalies.len(), finding.counts["checks after the end"]), (0, 1));
}

#[test]
fn an_unresolved_transaction_is_checked() {
    let until = |run: History, end| run.ready(end).check_txn();
    assert_eq!(until(half(), 39_010), []);
    let missing = [(Kind::CheckMissing, 1)];
    assert_eq!(until(half(), 39_011), missing);
    assert_eq!(until(half().ends([20, 30], Commit, refused()), 39_011), missing);
    assert_eq!(until(half().ends([20, 30], Commit, unknown()), 39_011), [], "may have ended");
    assert_eq!(until(half().checked([20, 30], Resolution::Undecided), 39_011), []);
    let checked = |outcome| half().op([20, 30], Call::Check { tx: m(1) }, outcome);
    assert_eq!(until(checked(unknown()), 39_011), []);
    assert_eq!(until(checked(refused()), 39_011), missing, "the check failed");
    assert_eq!(until(History::new().prepares([0, 10], unknown()), 39_011), []);
    let parked = half().ok([50, 60], Call::Parked {}, Response::Parked { txs: vec![m(1)] });
    assert_eq!(until(parked, 39_011), []);
    // The time limit counts from the recovery after the last fault.
    let faulty = || half().inject(&fault("kill", "n2"), [50, 50, 60]).ready(1_010);
    assert_eq!(until(faulty(), 40_010), []);
    assert_eq!(until(faulty(), 40_011), missing);
}
