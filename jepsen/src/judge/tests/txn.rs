//! Tests of the transaction checker: messages are visible to all from their commit on, and are
//! checked until resolved.

use super::story::{self, Story, fault, message as m, refused, unknown};
use crate::history::{Answer, Call, Outcome, Resolution};
use crate::judge::{Kind, txn};
use Resolution::{Commit, Rollback};

impl Story {
    fn prepares(self, when: [u64; 2], outcome: Outcome) -> Self {
        self.asks(when, story::half(m(1)), outcome)
    }

    fn decides(self, at: u64, resolution: Resolution) -> Self {
        self.told([at, at], Call::Decide { tx: m(1), resolution }, Answer::Decide {})
    }

    fn ends(self, when: [u64; 2], resolution: Resolution, outcome: Outcome) -> Self {
        self.asks(when, Call::End { tx: m(1), resolution }, outcome)
    }

    /// The producer is asked, and says so.
    fn says(self, when: [u64; 2], resolution: Resolution) -> Self {
        self.told(when, Call::Check { tx: m(1) }, Answer::Check { resolution })
    }

    fn comes(self, when: [u64; 2]) -> Self {
        self.gets(when, &[m(1)])
    }

    fn shows_of_txn(&self) -> Vec<(Kind, u64)> {
        self.shows(txn::check)
    }

    /// What is found if it was not received by the end.
    fn without_it(self) -> Vec<(Kind, u64)> {
        self.drains(900).shows_of_txn()
    }
}

fn ok() -> Outcome {
    Outcome::Ok(Answer::End {})
}

fn half() -> Story {
    Story::new().prepares([0, 10], Outcome::Ok(Answer::Prepare {}))
}

const LOST: [(Kind, u64); 2] = [(Kind::LostCommit, 1), (Kind::Unbalanced, 1)];

#[test]
fn nobody_sees_a_transaction_before_its_commit() {
    let came = |ended| half().ends([20, 30], Commit, ok()).comes([15, ended]).shows_of_txn();
    assert_eq!(came(20), []);
    assert_eq!(came(19), [(Kind::EarlyHalf, 1)]);
    assert_eq!(half().comes([15, 20]).shows_of_txn(), [(Kind::EarlyHalf, 1)]);
    let refusal = half().ends([12, 13], Commit, refused()).comes([15, 20]);
    assert_eq!(refusal.shows_of_txn(), [(Kind::EarlyHalf, 1)]);
    assert_eq!(half().says([12, 13], Commit).comes([15, 20]).shows_of_txn(), []);
}

#[test]
fn nobody_sees_what_was_rolled_back() {
    let phantom = [(Kind::PhantomCommit, 1)];
    assert_eq!(half().ends([20, 30], Rollback, ok()).comes([40, 50]).shows_of_txn(), phantom);
    assert_eq!(half().decides(15, Rollback).comes([40, 50]).shows_of_txn(), phantom);
    let decided = half().decides(15, Commit).comes([40, 50]);
    assert_eq!(decided.shows_of_txn(), [(Kind::EarlyHalf, 1)]);
    // Somebody asked for the opposite, and may have been first.
    let both = half().decides(15, Rollback).ends([20, 30], Commit, unknown()).comes([40, 50]);
    assert_eq!(both.shows_of_txn(), []);
    let drained = half().decides(15, Rollback).comes([40, 50]).drains(900);
    assert_eq!(drained.shows_of_txn(), [(Kind::PhantomCommit, 1), (Kind::Unbalanced, 1)]);
}

#[test]
fn only_one_end_is_confirmed() {
    let ends = |second| half().ends([20, 30], Commit, ok()).ends([40, 50], Rollback, second);
    assert_eq!(ends(ok()).shows_of_txn(), [(Kind::Conflict, 1)]);
    assert_eq!(ends(unknown()).shows_of_txn(), []);
}

#[test]
fn what_was_committed_arrives() {
    assert_eq!(half().ends([20, 30], Commit, ok()).without_it(), [(Kind::LostCommit, 1)]);
    assert_eq!(half().ends([20, 30], Rollback, ok()).without_it(), []);
    let given_up =
        half().decides(15, Commit).ends([20, 30], Commit, ok()).buries([40, 50], &[m(1)]);
    assert_eq!(given_up.without_it(), []);
    // What its producer decided counts, for it is asked until it answers.
    let decided = || half().decides(15, Commit);
    assert_eq!(decided().without_it(), LOST);
    assert_eq!(half().decides(15, Rollback).without_it(), []);
    let parked =
        |story: Story| story.told([50, 60], Call::Parked {}, Answer::Parked { txs: vec![m(1)] });
    assert_eq!(parked(decided()).without_it(), [], "it was given up");
    assert_eq!(parked(half().decides(15, Commit).ends([20, 30], Commit, ok())).without_it(), LOST);
    let never = Story::new().prepares([0, 10], unknown()).decides(15, Commit);
    assert_eq!(never.without_it(), [], "there may be no half message");
    let open = half().ends([20, 30], Commit, ok()).told_to(txn::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "nobody read to the end");
    assert_eq!((open.counts["transactions"], open.counts.get("checks")), (1, Some(&0)));
}

#[test]
fn money_is_neither_made_nor_lost() {
    let came = |story: Story| story.comes([40, 50]).drains(900).shows_of_txn();
    assert_eq!(came(half().decides(15, Commit).ends([20, 30], Commit, ok())), []);
    // A producer that asked for both ends has no say in which one stood.
    let both = || half().decides(15, Rollback).ends([20, 30], Rollback, unknown());
    assert_eq!(came(both().ends([20, 30], Commit, unknown())), []);
    assert_eq!(both().ends([20, 30], Commit, unknown()).without_it(), []);
    assert_eq!(both().ends([20, 30], Commit, ok()).without_it(), LOST);
    // Whoever was asked and did not get its answer through said what its ledger says.
    let asked = |story: Story| story.asks([20, 30], Call::Check { tx: m(1) }, unknown());
    assert_eq!(came(asked(half().decides(15, Commit))), []);
    assert_eq!(asked(half()).comes([40, 50]).shows_of_txn(), [(Kind::EarlyHalf, 1)]);
    let refusal = half().decides(15, Commit).asks([20, 30], Call::Check { tx: m(1) }, refused());
    assert_eq!(refusal.comes([40, 50]).shows_of_txn(), [(Kind::EarlyHalf, 1)]);
}

#[test]
fn nobody_is_asked_long_after_the_end() {
    // Another question may be under way for as long as lies between two, and as messages come again.
    let asked =
        |story: Story, began| story.ends([20, 30], Commit, ok()).says([began, began + 1], Commit);
    assert_eq!(asked(half(), 33_030).shows_of_txn(), []);
    assert_eq!(asked(half(), 33_031).shows_of_txn(), [(Kind::CheckAfterResolve, 1)]);
    let broken = half().breaks(&fault("kill", "n2"), [50, 50, 60]).ready(70);
    let finding = asked(broken, 33_031).told_to(txn::check);
    assert_eq!((finding.anomalies.len(), finding.counts["checks after the end"]), (0, 1));
}

#[test]
fn who_says_nothing_is_asked() {
    let until = |story: Story, end| story.ready(end).shows_of_txn();
    assert_eq!(until(half(), 39_010), []);
    let missing = [(Kind::CheckMissing, 1)];
    assert_eq!(until(half(), 39_011), missing);
    assert_eq!(until(half().ends([20, 30], Commit, refused()), 39_011), missing);
    assert_eq!(
        until(half().ends([20, 30], Commit, unknown()), 39_011),
        [],
        "that may have been it"
    );
    assert_eq!(until(half().says([20, 30], Resolution::Undecided), 39_011), []);
    let asked = |outcome| half().asks([20, 30], Call::Check { tx: m(1) }, outcome);
    assert_eq!(until(asked(unknown()), 39_011), []);
    assert_eq!(until(asked(refused()), 39_011), missing, "it did not get there");
    assert_eq!(until(Story::new().prepares([0, 10], unknown()), 39_011), []);
    let parked = half().told([50, 60], Call::Parked {}, Answer::Parked { txs: vec![m(1)] });
    assert_eq!(until(parked, 39_011), []);
    // After the last fault there has to be time for it.
    let broken = || half().breaks(&fault("kill", "n2"), [50, 50, 60]).ready(1_010);
    assert_eq!(until(broken(), 40_010), []);
    assert_eq!(until(broken(), 40_011), missing);
}
