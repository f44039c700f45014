//! Mutations of registers, members, metadata and cluster-wide observations.

use jepsen::checker::Kind;
use jepsen::history::{
    Body, Call, Change, Failure, Message, Observation, Op, Outcome, Response, Workload,
};

use super::Mutation;
use crate::edit::{Edit, sends};
use crate::world::{MS, SECOND};

fn offset(name: &'static str, kind: Kind, change: fn(&mut Edit)) -> Mutation {
    Mutation { name, workload: Workload::Offset, kind, change }
}

fn rebalance(name: &'static str, kind: Kind, change: fn(&mut Edit)) -> Mutation {
    Mutation { name, workload: Workload::Rebalance, kind, change }
}

fn meta(name: &'static str, kind: Kind, change: fn(&mut Edit)) -> Mutation {
    Mutation { name, workload: Workload::Meta, kind, change }
}

pub fn mutations() -> Vec<Mutation> {
    vec![
        offset("a stale value", Kind::NonLinearizable, |e| {
            let first = e.all(|op| op.is_ok() && commit(op).is_some()).remove(0);
            let late = e.find(|op| op.is_ok() && is_query(op) && op.call.key() == first.call.key());
            *e.answer(&late) = Response::Query { offset: commit(&first) };
        }),
        offset("a value that is committed later", Kind::NonLinearizable, |e| {
            let last = e.all(|op| op.is_ok() && commit(op).is_some()).pop().unwrap();
            let key = last.call.key();
            let early = e.find(|op| {
                op.is_ok() && is_query(op) && op.call.key() == key && op.ended < 9 * SECOND
            });
            *e.answer(&early) = Response::Query { offset: commit(&last) };
        }),
        offset("no offset after a commit", Kind::NonLinearizable, |e| {
            let query = e.find(|op| op.is_ok() && is_query(op));
            *e.answer(&query) = Response::Query { offset: None };
        }),
        offset("a confirmed commit is gone", Kind::NonLinearizable, |e| {
            let mut commits =
                e.all(|op| op.is_ok() && commit(op).is_some() && op.call.key() == Some(0));
            let last = commits.pop().unwrap();
            let before = commits.pop().unwrap();
            let reads = e.all(|op| {
                matches!(op.answer(), Some(Response::Query { offset }) if *offset == commit(&last))
            });
            for query in reads {
                *e.answer(&query) = Response::Query { offset: commit(&before) };
            }
        }),
        offset("a value that was never committed", Kind::PhantomValue, |e| {
            let query = e.find(|op| op.is_ok() && is_query(op));
            *e.answer(&query) = Response::Query { offset: Some(999_999) };
        }),
        offset("a value that was refused", Kind::AbortedRead, |e| {
            let refused = e.find(|op| op.is_failed() && commit(op).is_some());
            let query =
                e.find(|op| op.is_ok() && is_query(op) && op.call.key() == refused.call.key());
            *e.answer(&query) = Response::Query { offset: commit(&refused) };
        }),
        offset("a long write downtime", Kind::SlowRecovery, |e| {
            let sent =
                e.all(|op| !sends(op).is_empty() && (6 * SECOND..8 * SECOND).contains(&op.ended));
            sent.iter().for_each(|op| e.remove(op));
        }),
        rebalance("a queue without a reader", Kind::Unowned, |e| {
            for op in assignments(e) {
                let Response::Assignment { keys } = e.answer(&op) else { unreachable!() };
                keys.retain(|key| *key != 1);
            }
        }),
        rebalance("an added queue has no reader", Kind::Unowned, |e| {
            for op in assignments(e) {
                let Response::Assignment { keys } = e.answer(&op) else { unreachable!() };
                keys.retain(|key| *key != 2);
            }
        }),
        rebalance("a queue with two readers", Kind::DualOwner, |e| {
            for op in assignments(e) {
                *e.answer(&op) = Response::Assignment { keys: vec![0, 1] };
            }
        }),
        rebalance("a crashed member's queue is not reassigned", Kind::Unowned, |e| {
            let crashed = |op: &Op| matches!(op.call, Call::Member { change: Change::Crash, .. });
            let from = e.find(crashed).ended + 3 * SECOND;
            let later = |op: &Op| {
                from < op.began && matches!(op.answer(), Some(Response::Assignment { .. }))
            };
            for op in e.all(later) {
                let Response::Assignment { keys } = e.answer(&op) else { unreachable!() };
                keys.retain(|key| *key != 0);
            }
        }),
        rebalance("a consumer resumes below the committed offset", Kind::Regress, |e| {
            let resume = e.find(
                |op| matches!(op.answer(), Some(Response::Resume { offset }) if 90 < *offset),
            );
            let key = resume.call.key();
            let first = e.find(|op| {
                commit(op).is_some_and(|at| at < 60) && op.call.key() == key && op.is_ok()
            });
            *e.answer(&resume) = Response::Resume { offset: commit(&first).unwrap() };
        }),
        rebalance("the group skips an offset", Kind::LostWrite, |e| {
            let polls = e.all(|op| matches!(op.answer(), Some(Response::Poll { .. })));
            for op in polls.iter().filter(|op| op.call.key() == Some(0)) {
                e.entries(op).retain(|entry| entry.offset != 40);
            }
        }),
        meta("a value that was never written", Kind::NonLinearizable, |e| {
            let read = e.find(|op| matches!(op.answer(), Some(Response::Read { value: Some(_) })));
            *e.answer(&read) = Response::Read { value: Some(77) };
        }),
        meta("an impossible compare-and-set", Kind::NonLinearizable, |e| {
            let cas = e.find(|op| op.answer() == Some(&Response::Cas { done: false }));
            let Call::Cas { expected, .. } = e.call(&cas) else { unreachable!() };
            *expected = 88;
            *e.answer(&cas) = Response::Cas { done: true };
        }),
        meta("a listing omits an element", Kind::SetStale, |e| {
            let last = listings(e).pop().unwrap();
            let Response::List { elements } = e.answer(&last) else { unreachable!() };
            elements.remove(0);
        }),
        meta("a listing has an element that was never added", Kind::SetPhantom, |e| {
            let listing = listings(e).remove(5);
            let Response::List { elements } = e.answer(&listing) else { unreachable!() };
            elements.push(123_456);
        }),
        meta("a listing has a refused element", Kind::AbortedRead, |e| {
            let add = e.find(|op| op.is_failed() && matches!(op.call, Call::Add { .. }));
            let Call::Add { element, .. } = add.call else { unreachable!() };
            let last = listings(e).pop().unwrap();
            let Response::List { elements } = e.answer(&last) else { unreachable!() };
            elements.push(element);
        }),
        meta("a listing has a removed element", Kind::SetResurrected, |e| {
            let gone = e.find(|op| op.is_ok() && matches!(op.call, Call::Remove { .. }));
            let Call::Remove { element, .. } = gone.call else { unreachable!() };
            let last = listings(e).pop().unwrap();
            let Response::List { elements } = e.answer(&last) else { unreachable!() };
            elements.push(element);
        }),
        meta("a route to a former leader", Kind::StaleRoute, |e| {
            let at = 40 * SECOND;
            let answer = Response::Route { leader: Some("n3".into()) };
            let call = Call::Route { topic: "orders".into() };
            e.insert(at, at + MS, call, Outcome::Ok(answer));
        }),
        Mutation {
            name: "a revoked user gets through",
            workload: Workload::Acl,
            kind: Kind::RevocationUndone,
            change: |e| {
                let revoked = e.find(|op| op.is_ok() && matches!(op.call, Call::Revoke { .. }));
                let Call::Revoke { user, .. } = revoked.call else { unreachable!() };
                let at = revoked.ended + 5 * SECOND + MS;
                e.insert(
                    at,
                    at + MS,
                    Call::Probe { user, route: false },
                    Outcome::Ok(Response::Probe {}),
                );
            },
        },
        meta("replicas with different states", Kind::Divergence, |e| {
            each_observation(e, |seen| {
                if let Observation::Digest { node, digest, .. } = seen
                    && node == "n2"
                {
                    *digest = "0ddba11".into();
                }
            });
        }),
        meta("all sends fail without a fault", Kind::Standstill, |e| {
            refusals(e, 31 * SECOND..42 * SECOND, 500 * MS);
        }),
        Mutation {
            name: "sends fail on one node only",
            workload: Workload::Log,
            kind: Kind::Standstill,
            change: |e| {
                redirect(e, Some("n2"), "n1");
                // The others send for most of this time.
                refusals(e, 23 * SECOND..34 * SECOND, 500 * MS);
                redirect(e, None, "n2");
            },
        },
        meta("a node is ready while all sends fail", Kind::FalselyReady, |e| {
            let end = 3_600 * SECOND;
            for second in 1..=8 {
                let at = end + u64::from(second) * SECOND;
                let ids = vec![Message::new(77, second)];
                let call = Call::Send { key: 0, ids, message_group: None, deliver_at: None };
                let failure = Failure { code: 50_002, text: "no leader".into() };
                e.insert(at, at + MS, call, Outcome::Failed(failure));
            }
            redirect(e, None, "n2");
            e.observe(Observation::StayedReady { node: "n2".into(), ms: 8_000 });
        }),
        meta("an unexpected exit", Kind::UnexpectedExit, |e| {
            e.observe(Observation::Exit {
                node: "n2".into(),
                expected: false,
                status: "signal 6".into(),
            });
        }),
        meta("a panic in a log", Kind::Panic, |e| {
            e.observe(Observation::Panic { node: "n1".into(), line: "broken".into() });
        }),
        meta("a failed sync that was ignored", Kind::Unnoticed, |e| {
            e.observe(Observation::Unnoticed { node: "n2".into(), what: "a failed sync".into() });
        }),
        meta("a group that cannot recover", Kind::Stranded, |e| {
            e.observe(Observation::Stranded {});
        }),
        meta("a missing voter", Kind::MembersMissing, |e| {
            each_observation(e, |seen| {
                if let Observation::Members { voters } = seen {
                    voters.pop();
                }
            });
        }),
        meta("a removed member that still votes", Kind::Stranger, |e| {
            each_observation(e, |seen| {
                if let Observation::Members { voters } = seen {
                    voters.push("n9".into());
                }
            });
        }),
        meta("a cluster that is ready too late", Kind::NotReady, |e| {
            // Delay the last `Ready` observation.
            let position = e
                .events()
                .iter()
                .rposition(|event| event.body == Body::Observed(Observation::Ready {}));
            e.events()[position.unwrap()].time = 43 * SECOND;
        }),
    ]
}

/// Redirects the invocations on node `one` to `other`.
fn redirect(e: &mut Edit, one: Option<&str>, other: &str) {
    for event in e.events() {
        if let Body::Invoke { node, .. } = &mut event.body
            && node.as_deref() == one
        {
            *node = Some(other.into());
        }
    }
}

/// Adds refused sends at regular intervals.
pub fn refusals(e: &mut Edit, when: std::ops::Range<u64>, every: u64) {
    let mut at = when.start;
    for count in 1.. {
        if when.end < at {
            break;
        }
        let ids = vec![Message::new(77, count)];
        let call = Call::Send { key: 0, ids, message_group: None, deliver_at: None };
        let failure = Failure { code: 42_900, text: "the disk is full".into() };
        e.insert(at, at + MS, call, Outcome::Failed(failure));
        at += every;
    }
}

fn commit(op: &Op) -> Option<u64> {
    match op.call {
        Call::Commit { offset, .. } => Some(offset),
        _ => None,
    }
}

fn is_query(op: &Op) -> bool {
    matches!(op.call, Call::Query { .. })
}

fn assignments(e: &Edit) -> Vec<Op> {
    e.all(|op| op.is_ok() && matches!(op.call, Call::Assignment { .. }) && 22 * SECOND < op.began)
}

fn listings(e: &Edit) -> Vec<Op> {
    e.all(|op| matches!(op.answer(), Some(Response::List { elements }) if 2 < elements.len()))
}

fn each_observation(e: &mut Edit, change: impl Fn(&mut Observation)) {
    for event in e.events() {
        if let Body::Observed(seen) = &mut event.body {
            change(seen);
        }
    }
}
