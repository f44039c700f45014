//! Changes that violate no guarantee must not be reported as anomalies.

use jepsen::checker::Validity;
use jepsen::history::{
    Body, Call, Change, Delivery, Failure, Message, Observation, Op, Outcome, Resolution, Response,
    Workload,
};

use crate::edit::{Edit, delivered, read, sends};
use crate::mutations::deliveries::{acks, message_group};
use crate::mutations::others::refusals;
use crate::mutations::recorded;
use crate::sound::check;
use crate::world::{MS, SECOND};

type Benign = (&'static str, Workload, fn(&mut Edit));

fn unknown() -> Outcome {
    Outcome::Unknown(Failure { code: 0, text: "timeout".into() })
}

/// Makes an operation indeterminate, and moves its process's later operations to a new process.
fn make_indeterminate(e: &mut Edit, op: &Op) {
    let name = op.call.name().to_owned();
    let failure = Failure { code: 50_001, text: "changed".into() };
    e.event(op.completion.unwrap()).body = Body::Info { name, failure };
    let later = jepsen::history::Process::Client(op.process + 500_000);
    let own = jepsen::history::Process::Client(op.process);
    let after = op.completion.unwrap();
    for event in e.events().iter_mut().filter(|event| after < event.index && event.process == own) {
        event.process = later;
    }
}

/// The transaction of an end or a check.
fn tx_of(op: &Op) -> Message {
    match op.call {
        Call::End { tx, .. } | Call::Check { tx } => tx,
        _ => unreachable!("neither an end nor a check"),
    }
}

/// A message that was acknowledged early, and the time of its acknowledgement.
fn early_one(e: &Edit) -> (Message, u64) {
    let send = e.all(|op| op.is_ok() && !sends(op).is_empty() && op.ended < 2 * SECOND).remove(9);
    (sends(&send)[0], send.ended)
}

/// Adds a delivery to `billing` with these invocation and completion times.
fn slow_delivery(e: &mut Edit, (began, ended): (u64, u64), id: Message) {
    let group = "billing".into();
    let attempt_id = None;
    let call = Call::Receive { group, key: 0, invisible_ms: 1_000, wait_ms: 0, attempt_id };
    let delivery = Delivery { id, offset: None, key: None, handle: 77, attempt: 1 };
    let answer = Response::Receive { deliveries: vec![delivery], corrupt: Vec::new() };
    e.insert(began, ended, call, Outcome::Ok(answer));
}

fn deliver_and_ack(e: &mut Edit, at: u64, key: u32, id: Message) {
    let handle = e.deliver(at, "billing", key, id, None);
    let call = Call::Ack { group: "billing".into(), id, handle };
    e.insert(at + MS, at + 2 * MS, call, Outcome::Ok(Response::Ack {}));
}

fn changes() -> Vec<Benign> {
    vec![
        ("an indeterminate check response", Workload::Txn, |e| {
            // For a commit that reached the cluster only as a check response.
            let ends = e.all(|op| matches!(op.call, Call::End { .. }));
            let ended: Vec<Message> = ends.iter().map(tx_of).collect();
            let commit = |op: &Op| {
                let committed = Response::Check { resolution: Resolution::Commit };
                op.answer() == Some(&committed) && !ended.contains(&tx_of(op))
            };
            let op = e.find(commit);
            make_indeterminate(e, &op);
        }),
        ("a failed join, followed by an assignment query", Workload::Rebalance, |e| {
            let joins = |op: &Op| matches!(op.call, Call::Member { change: Change::Join, .. });
            let last = e.all(|op| op.is_ok() && joins(op)).pop().unwrap();
            e.fail(&last);
        }),
        ("an indeterminate ack", Workload::Queue, |e| {
            let op = e.find(|op| op.is_ok() && matches!(op.call, Call::Ack { .. }));
            make_indeterminate(e, &op);
        }),
        ("a workload that ends during a fault, and a late sentinel", Workload::Offset, |e| {
            let last_kill = 22 * SECOND;
            for op in e.all(|op| !sends(op).is_empty() && last_kill < op.ended) {
                e.remove(&op);
            }
            let ids = vec![Message::sentinel(0, 1)];
            let call = Call::Send { key: 0, ids, message_group: None, deliver_at: None };
            let sent = Outcome::Ok(Response::Send { offsets: vec![9_999] });
            e.insert(31 * SECOND, 31 * SECOND + MS, call, sent);
        }),
        ("an indeterminate send that happened", Workload::Queue, |e| {
            let op = e.find(|op| op.is_ok() && !sends(op).is_empty());
            make_indeterminate(e, &op);
        }),
        ("an indeterminate send that did not happen", Workload::Queue, |e| {
            let ids = vec![Message::new(77, 1)];
            let call = Call::Send { key: 0, ids, message_group: None, deliver_at: None };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
        }),
        ("one failed send less", Workload::Queue, |e| {
            let op = e.find(|op| op.is_failed() && !sends(op).is_empty());
            e.remove(&op);
        }),
        ("one empty receive less", Workload::Queue, |e| {
            let op = e.find(|op| {
                matches!(op.call, Call::Receive { .. }) && delivered(op).is_empty() && op.is_ok()
            });
            e.remove(&op);
        }),
        ("a redelivery after the lease", Workload::Queue, |e| {
            let op = e.find(|op| !delivered(op).is_empty() && op.began < 20 * SECOND);
            let Call::Receive { group, .. } = op.call.clone() else { unreachable!() };
            let id = delivered(&op)[0].id;
            for ack in acks(e, &group, id) {
                e.remove(&ack);
            }
            let at = op.ended + 1_200 * MS;
            let handle = e.deliver(at, &group, 0, id, delivered(&op)[0].offset);
            let call = Call::Ack { group, id, handle };
            e.insert(at + MS, at + 2 * MS, call, Outcome::Ok(Response::Ack {}));
        }),
        ("a delivery with a slow response", Workload::Queue, |e| {
            let (id, sent) = early_one(e);
            e.withhold("billing", id);
            let at = sent + 100 * MS;
            slow_delivery(e, (at, at + 300 * MS), id);
            deliver_and_ack(e, at + 1_005 * MS, 0, id);
        }),
        ("an ack concurrent with the next delivery", Workload::Queue, |e| {
            let (id, sent) = early_one(e);
            e.withhold("billing", id);
            let at = sent + 100 * MS;
            let handle = e.deliver(at, "billing", 0, id, None);
            slow_delivery(e, (at + 500 * MS, at + 1_200 * MS), id);
            let call = Call::Ack { group: "billing".into(), id, handle };
            e.insert(at + 900 * MS, at + 1_100 * MS, call, Outcome::Ok(Response::Ack {}));
        }),
        ("a retried receive with the same messages", Workload::Fifo, |e| {
            let op = e.find(|op| {
                let of = |nth: usize| message_group(e, delivered(op)[nth].id);
                delivered(op).len() == 2 && of(0).is_some() && of(0) == of(1)
            });
            let Call::Receive { attempt_id, .. } = e.call(&op) else { unreachable!() };
            *attempt_id = Some("again".into());
            let call = e.call(&op).clone();
            e.insert(op.ended + 1, op.ended + 2, call, op.outcome.clone());
        }),
        ("a message released by an empty retry of its receive", Workload::Queue, |e| {
            let (id, sent) = early_one(e);
            e.withhold("billing", id);
            let at = sent + 100 * MS;
            let delivery = Delivery { id, offset: None, key: None, handle: 77, attempt: 1 };
            for (at, deliveries) in [(at, vec![delivery]), (at + 5 * MS, vec![])] {
                let group = "billing".into();
                let attempt_id = Some("again".into());
                let invisible_ms = 1_000;
                let wait_ms = 0;
                let call = Call::Receive { group, key: 0, invisible_ms, wait_ms, attempt_id };
                let answer = Response::Receive { deliveries, corrupt: Vec::new() };
                e.insert(at, at + MS, call, Outcome::Ok(answer));
            }
            deliver_and_ack(e, at + 20 * MS, 0, id);
        }),
        ("an indeterminate receive that leased a message", Workload::Queue, |e| {
            let (id, sent) = early_one(e);
            e.withhold("billing", id);
            let group = "billing".into();
            let attempt_id = None;
            let call =
                Call::Receive { group, key: 0, invisible_ms: 40_000, wait_ms: 20, attempt_id };
            e.insert(sent + MS, sent + 300 * MS, call, unknown());
            deliver_and_ack(e, 42 * SECOND, 0, id);
        }),
        ("a late delivery while the cluster was not ready", Workload::Delay, |e| {
            let wall = e.plan().wall_start_ms;
            let due = |op: &Op| match op.call {
                Call::Send { deliver_at: Some(at), .. } => at - wall,
                _ => 0,
            };
            let recalled = |id| e.record.ops.iter().any(|op| op.call == Call::Recall { id });
            let send = e.find(|op| {
                op.is_ok() && (23_200..23_800).contains(&due(op)) && !recalled(sends(op)[0])
            });
            let id = sends(&send)[0];
            let key = send.call.key().unwrap();
            e.withhold("billing", id);
            deliver_and_ack(e, 28 * SECOND, key, id);
            let ready = e
                .events()
                .iter()
                .rposition(|event| event.body == Body::Observed(Observation::Ready {}));
            e.events()[ready.unwrap()].time = 26_700 * MS;
        }),
        ("one max offset read less", Workload::Log, |e| {
            let op = e.find(|op| matches!(op.call, Call::MaxOffset { .. }) && op.is_ok());
            e.remove(&op);
        }),
        ("two concurrent max offset reads", Workload::Log, |e| {
            let op = e.find(|op| matches!(op.call, Call::MaxOffset { .. }) && op.is_ok());
            let outcome = op.outcome.clone();
            e.insert(op.began, op.ended, op.call.clone(), outcome);
        }),
        ("one read less", Workload::Broadcast, |e| {
            let op = e.find(|op| !read(op).is_empty());
            e.remove(&op);
        }),
        ("a read twice", Workload::Broadcast, |e| {
            let op = e.find(|op| !read(op).is_empty());
            e.insert(op.ended + 1, op.ended + 2, op.call.clone(), op.outcome.clone());
        }),
        ("a shorter read", Workload::Log, |e| {
            let op = e.find(|op| 2 < read(op).len() && 40 * SECOND > op.began);
            e.entries(&op).pop();
        }),
        ("one look-up less", Workload::Log, |e| {
            let op = e.find(|op| matches!(op.call, Call::Lookup { .. }));
            e.remove(&op);
        }),
        ("an indeterminate commit that was read", Workload::Offset, |e| {
            let op = e.find(|op| matches!(op.call, Call::Commit { .. }) && op.is_ok());
            make_indeterminate(e, &op);
        }),
        ("an indeterminate commit that was never read", Workload::Offset, |e| {
            let call = Call::Commit { group: "billing".into(), key: 0, offset: 777_777 };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
        }),
        ("an indeterminate commit that took effect late", Workload::Offset, |e| {
            let call = Call::Commit { group: "billing".into(), key: 0, offset: 777_777 };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
            let call = Call::Query { group: "billing".into(), key: 0 };
            let answer = Response::Query { offset: Some(777_777) };
            e.insert(45 * SECOND, 45 * SECOND + MS, call, Outcome::Ok(answer));
        }),
        ("one query less", Workload::Offset, |e| {
            let op = e.find(|op| matches!(op.call, Call::Query { .. }));
            e.remove(&op);
        }),
        ("an indeterminate FIFO send that did not happen", Workload::Fifo, |e| {
            let ids = vec![Message::new(77, 1)];
            let message_group = Some("p1-0".into());
            let call = Call::Send { key: 1, ids, message_group, deliver_at: None };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
        }),
        ("an indeterminate FIFO ack", Workload::Fifo, |e| {
            let op = e.find(|op| op.is_ok() && matches!(op.call, Call::Ack { .. }));
            make_indeterminate(e, &op);
        }),
        ("a half message that may not exist", Workload::Txn, |e| {
            let tx = Message::new(77, 1);
            let key = 0;
            let call = Call::Prepare { tx, key, from: 0, to: 1, amount: 5 };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
        }),
        ("an indeterminate end", Workload::Txn, |e| {
            let op = e.find(|op| op.is_ok() && matches!(op.call, Call::End { .. }));
            make_indeterminate(e, &op);
        }),
        ("a check just after the commit", Workload::Txn, |e| {
            let op = e.find(|op| {
                op.is_ok() && matches!(op.call, Call::End { resolution: Resolution::Commit, .. })
            });
            let Call::End { tx, .. } = op.call else { unreachable!() };
            let answer = Response::Check { resolution: Resolution::Commit };
            e.insert(op.ended + MS, op.ended + 2 * MS, Call::Check { tx }, Outcome::Ok(answer));
        }),
        ("the same end twice", Workload::Txn, |e| {
            let op = e.find(|op| op.is_ok() && matches!(op.call, Call::End { .. }));
            e.insert(op.ended + MS, op.ended + 2 * MS, op.call.clone(), op.outcome.clone());
        }),
        ("a delivery that is early within the clock slack", Workload::Delay, |e| {
            let send = e.find(|op| {
                op.is_ok() && !sends(op).is_empty() && {
                    !e.receives(None, sends(op)[0]).is_empty()
                }
            });
            let first = e.receives(None, sends(&send)[0]).into_iter().map(|op| op.ended).min();
            let at = e.plan().wall_start_ms + first.unwrap() / MS + 40;
            let Call::Send { deliver_at, .. } = e.call(&send) else { unreachable!() };
            *deliver_at = Some(at);
        }),
        ("one unsuccessful recall less", Workload::Delay, |e| {
            let op = e.find(|op| op.answer() == Some(&Response::Recall { done: false }));
            e.remove(&op);
        }),
        ("a late commit of an old offset", Workload::Rebalance, |e| {
            let commits = e.all(|op| op.is_ok() && matches!(op.call, Call::Commit { .. }));
            let first = commits.first().unwrap();
            let call = first.call.clone();
            let outcome = first.outcome.clone();
            e.insert(29 * SECOND, 29 * SECOND + MS, call, outcome);
        }),
        ("a crashed member that keeps its queues until it times out", Workload::Rebalance, |e| {
            let crashed = |op: &Op| matches!(op.call, Call::Member { change: Change::Crash, .. });
            let at = e.find(crashed).ended;
            let meanwhile = |op: &Op| (at..at + 3 * SECOND).contains(&op.began);
            for op in e
                .all(|op| meanwhile(op) && matches!(op.answer(), Some(Response::Assignment { .. })))
            {
                *e.answer(&op) = Response::Assignment { keys: Vec::new() };
            }
        }),
        ("an indeterminate leave", Workload::Rebalance, |e| {
            let crashed = |op: &Op| matches!(op.call, Call::Member { change: Change::Crash, .. });
            let op = e.find(crashed);
            if let Call::Member { change, .. } = e.call(&op) {
                *change = Change::Leave;
            }
            make_indeterminate(e, &op);
        }),
        ("an unassigned queue that does not exist yet", Workload::Rebalance, |e| {
            let extends = |op: &Op| op.is_ok() && matches!(op.call, Call::Extend { .. });
            let at = e.find(extends).ended;
            let before =
                |op: &Op| op.began < at && matches!(op.answer(), Some(Response::Assignment { .. }));
            for op in e.all(before) {
                let Response::Assignment { keys } = e.answer(&op) else { unreachable!() };
                keys.retain(|key| *key != 2);
            }
        }),
        ("one assignment query less", Workload::Rebalance, |e| {
            let op = e.find(|op| matches!(op.call, Call::Assignment { .. }));
            e.remove(&op);
        }),
        ("a retry that gets the same offset", Workload::Idem, |e| {
            let op = e.find(|op| op.is_ok() && !sends(op).is_empty());
            e.insert(op.ended + MS, op.ended + 2 * MS, op.call.clone(), op.outcome.clone());
        }),
        ("a refused retry", Workload::Idem, |e| {
            let op = e.find(|op| op.is_ok() && !sends(op).is_empty());
            let refused = Outcome::Failed(Failure { code: 42_900, text: "busy".into() });
            e.insert(op.ended + MS, op.ended + 2 * MS, op.call.clone(), refused);
        }),
        ("an indeterminate register write", Workload::Meta, |e| {
            let call = Call::Write { register: "quota-3".into(), value: 99 };
            e.insert(9 * SECOND, 12 * SECOND, call, unknown());
        }),
        ("one listing less", Workload::Meta, |e| {
            let op = e.find(|op| matches!(op.call, Call::List { .. }));
            e.remove(&op);
        }),
        ("a stale route soon after a leader change", Workload::Meta, |e| {
            let at = 23 * SECOND;
            let answer = Response::Route { leader: Some("n3".into()) };
            e.insert(at, at + MS, Call::Route { topic: "orders".into() }, Outcome::Ok(answer));
        }),
        ("sends that are refused for some seconds", Workload::Meta, |e| {
            refusals(e, 31 * SECOND..39 * SECOND, 500 * MS);
        }),
        ("refused sends with long pauses between them", Workload::Meta, |e| {
            refusals(e, 31 * SECOND..43 * SECOND, 6 * SECOND);
        }),
        ("an expected exit", Workload::Meta, |e| {
            let last = e.events().last().unwrap().clone();
            let node = "n1".into();
            let status = "signal 9".into();
            let body = Body::Observed(Observation::Exit { node, expected: true, status });
            e.events().push(jepsen::history::Event { index: last.index + 1_000_000, body, ..last });
        }),
    ]
}

#[test]
fn benign_changes_stay_valid() {
    let changes = changes();
    assert!(20 <= changes.len());
    let mut wrong = Vec::new();
    for (name, workload, change) in changes {
        let mut edit = Edit::of(&recorded(workload));
        change(&mut edit);
        let results = check(&edit.close());
        if results.valid != Validity::Valid {
            wrong.push(format!("{name}: {results}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn inconclusive_histories_are_unknown() {
    let doubts: Vec<Benign> = vec![
        ("no group was drained", Workload::Queue, |e| {
            e.events().retain(|event| !event.to_line().contains("drained_group"));
        }),
        ("no queue was read to its end", Workload::Log, |e| {
            e.events().retain(|event| !event.to_line().contains("drained_key"));
        }),
        ("fewer faults than asked for", Workload::Log, |e| {
            e.plan().wants.faults.insert("power".into(), 1);
        }),
        ("fewer operations than asked for", Workload::Queue, |e| {
            e.plan().wants.ok.insert("receive".into(), 1_000_000);
        }),
        ("no byte was lost", Workload::Queue, |e| e.plan().wants.lost_bytes = 1),
        ("no segment rolled", Workload::Queue, |e| {
            e.plan().wants.counts.insert("segment_rolls".into(), 3);
        }),
        ("a replica without a digest", Workload::Queue, |e| {
            e.events().retain(|event| {
                !matches!(&event.body, Body::Observed(Observation::Digest { node, .. })
                    if node == "n3")
            });
        }),
        ("a fault was never healed", Workload::Queue, |e| {
            let healed = e.events().iter().rposition(|event| event.to_line().contains("healed"));
            let index = e.events()[healed.unwrap()].index;
            e.events().retain(|event| event.index != index);
        }),
    ];
    for (name, workload, change) in doubts {
        let mut edit = Edit::of(&recorded(workload));
        change(&mut edit);
        let results = check(&edit.close());
        assert_eq!(results.valid, Validity::Unknown, "{name}: {results}");
        assert!(results.doubts().next().is_some(), "{name}");
    }
}

#[test]
fn a_busy_machine_makes_recovery_times_unknown() {
    let mut edit = Edit::of(&recorded(Workload::Offset));
    let slow = 6 * SECOND..8 * SECOND;
    let sent = edit.all(|op| !sends(op).is_empty() && slow.contains(&op.ended));
    sent.iter().for_each(|op| edit.remove(op));
    for event in edit.events() {
        if let Body::Observed(Observation::Calibration { p99_us }) = &mut event.body {
            *p99_us = 300_000;
        }
    }
    let results = check(&edit.close());
    assert_eq!(results.valid, Validity::Unknown, "{results}");
}
