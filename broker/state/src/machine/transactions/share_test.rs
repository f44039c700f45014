//! Tests of how topics share the limit of unresolved transactions.

use super::commands::Orphan;
use super::{AppendHalf, EndTransaction, ParkTransactions, Resolver, Verdict};
use crate::machine::apply::script::{Script, config, half, message, put_topic};
use crate::machine::apply::table::Command;
use crate::machine::base::level::{RaiseLevel, TRANSACTION_SHARES};
use crate::machine::base::{Outcome, Rejection};
use crate::machine::queues::NewMessage;

/// The most that one topic can hold.
const LIMIT: u32 = 8;
const MAX: u32 = 2 * LIMIT;

fn at_level(level: u32) -> Script {
    let mut script = Script::new();
    script.execute(Command::RaiseLevel(RaiseLevel { level }));
    for topic in ["orders", "b", "c", "d", "e", "f"] {
        script.execute(put_topic(topic, config(1, 1)));
    }
    limited(script)
}

fn limited(mut script: Script) -> Script {
    script.state.core.limits.transactions = LIMIT;
    script
}

/// Sends half messages until one is refused. Returns the transactions, and the refusal.
fn fill(script: &mut Script, topic: &str) -> (Vec<u64>, Rejection) {
    let mut transactions = Vec::new();
    for _ in 0..=MAX {
        let append = AppendHalf { topic: topic.parse().unwrap(), ..half(message("half")) };
        match script.execute(Command::AppendHalf(append)) {
            Outcome::HalfAppended { transaction, .. } => transactions.push(transaction),
            Outcome::Rejected(rejection) => return (transactions, rejection),
            other => panic!("{other:?}"),
        }
    }
    panic!("{topic} has no limit");
}

fn park(script: &mut Script, transactions: &[u64]) {
    let orphans = transactions.iter().map(|&transaction| Orphan { transaction, checks: 0 });
    script.execute(Command::ParkTransactions(ParkTransactions { orphans: orphans.collect() }));
    assert_eq!(script.state.transactions.parked(), transactions.len());
}

#[test]
fn the_parked_transactions_of_one_topic_leave_room_for_the_others() {
    let mut script = at_level(TRANSACTION_SHARES);
    let (orders, refusal) = fill(&mut script, "orders");
    assert_eq!(refusal, Rejection::TransactionShare { held: LIMIT, max: MAX });
    park(&mut script, &orders);

    let mut script = limited(script.restarted());
    assert_eq!(fill(&mut script, "orders"), (vec![], refusal));
    for (topic, held) in [("b", 4), ("c", 2), ("d", 1)] {
        assert_eq!(fill(&mut script, topic).1, Rejection::TransactionShare { held, max: MAX });
    }

    assert_eq!(fill(&mut script, "e").0.len(), 1);
    assert_eq!(fill(&mut script, "f"), (vec![], Rejection::TooManyTransactions { max: MAX }));
    assert_eq!(script.state.transactions.len(), MAX as usize);
}

#[test]
fn each_decision_makes_room_in_its_topic() {
    let mut script = at_level(TRANSACTION_SHARES);
    let (orders, _) = fill(&mut script, "orders");
    park(&mut script, &orders[..2]);

    for (transaction, verdict, by) in [
        (orders[0], Verdict::Commit, Resolver::Administrator),
        (orders[1], Verdict::Rollback, Resolver::Administrator),
        (orders[2], Verdict::Commit, Resolver::Producer),
    ] {
        script.execute(Command::EndTransaction(EndTransaction { transaction, verdict, by }));
        assert_eq!(fill(&mut script, "orders").0.len(), 1);
    }
}

#[test]
fn a_retried_send_gets_its_transaction_in_a_full_topic() {
    let mut script = at_level(TRANSACTION_SHARES);
    let sent = NewMessage { dedupe: Some(1), ..message("half") };
    let transaction = script.appends_half(sent.clone());
    fill(&mut script, "orders");

    let repeat = Outcome::HalfAppended { stamp: script.now(), transaction, repeated: true };
    assert_eq!(script.execute(Command::AppendHalf(half(sent))), repeat);
}

#[test]
fn a_broker_group_that_one_topic_has_filled_gets_room_with_the_feature_level() {
    let mut script = at_level(TRANSACTION_SHARES - 1);
    let full = Rejection::TooManyTransactions { max: LIMIT };
    assert_eq!(fill(&mut script, "orders").0.len(), LIMIT as usize);
    assert_eq!(fill(&mut script, "b"), (vec![], full));

    script.execute(Command::RaiseLevel(RaiseLevel { level: TRANSACTION_SHARES }));
    assert!(fill(&mut script, "orders").0.is_empty());
    assert_eq!(fill(&mut script, "b").0.len(), 4);
}
