//! Checks consumer offsets as registers, and that a restarted consumer resumes at its group's
//! committed offset.
//!
//! Over gRPC, a commit below the current offset has no effect. That is irrelevant when a single
//! client commits increasing offsets to a queue, but after a reassignment the previous owner's
//! commit may arrive late. Over remoting every commit is a write, as in any register.

use std::collections::BTreeMap;

use crate::checker::max_register::max_register;
use crate::checker::register::{UniqueWriteOp, Violation, zones};
use crate::checker::{CheckContext, Finding, Kind};
use crate::history::{Call, Key, Op, Response};

/// The operations on one offset.
#[derive(Default)]
struct Register<'a> {
    /// Commits, in invocation order.
    commits: Vec<(&'a Op, u64)>,
    /// Reads: queries and resumes.
    queries: Vec<(&'a Op, Option<u64>)>,
}

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    for ((group, key), register) in registers(ctx) {
        finding.count("commits", register.commits.len());
        finding.count("queries", register.queries.len());
        let of = format!("the offset of {group} in {}", ctx.plan.queue(key));
        let reassigned = ctx.plan.groups.iter().any(|g| g.name == group && g.exclusive);
        values(&of, &register, reassigned, &mut finding);
    }
    finding
}

fn registers<'a>(ctx: &CheckContext<'a>) -> BTreeMap<(&'a str, Key), Register<'a>> {
    let mut registers: BTreeMap<(&str, Key), Register<'_>> = BTreeMap::new();
    for op in &ctx.record.ops {
        match (&op.call, op.answer()) {
            (Call::Commit { group, key, offset }, _) => {
                registers.entry((group, *key)).or_default().commits.push((op, *offset));
            }
            (Call::Query { group, key }, Some(Response::Query { offset })) => {
                registers.entry((group, *key)).or_default().queries.push((op, *offset));
            }
            (Call::Resume { group, key }, Some(Response::Resume { offset })) => {
                // A group without a commit starts at offset 0.
                let offset = Some(*offset).filter(|offset| *offset != 0);
                registers.entry((group, *key)).or_default().queries.push((op, offset));
            }
            _ => {}
        }
    }
    registers
}

fn values(of: &str, register: &Register<'_>, reassigned: bool, finding: &mut Finding) {
    let mut ops: Vec<&Op> = Vec::new();
    let mut unique: Vec<UniqueWriteOp> = Vec::new();
    let mut failed: BTreeMap<u64, &Op> = BTreeMap::new();
    let mut written: BTreeMap<u64, usize> = BTreeMap::new();
    for (op, offset) in &register.commits {
        if op.is_failed() {
            failed.insert(*offset, op);
            continue;
        }
        if written.insert(*offset, unique.len()).is_some() && !reassigned {
            finding.doubt(format!("{of} was set to {offset} twice, so it cannot be checked"));
            return;
        }
        let began = op.began;
        let ended = op.effective_until();
        let value = Some(*offset);
        unique.push(UniqueWriteOp { id: ops.len(), write: true, value, began, ended });
        ops.push(op);
    }
    for (op, value) in &register.queries {
        if let Some(value) = value.filter(|v| !written.contains_key(v)) {
            let refused = failed.get(&value).copied();
            let kind = if refused.is_some() { Kind::AbortedRead } else { Kind::PhantomValue };
            finding.add(kind, refused.into_iter().chain([*op]), || {
                let why = if refused.is_some() { "refused" } else { "never committed" };
                format!("{of} was {value}, which was {why}")
            });
            return;
        }
        let began = op.began;
        let ended = op.ended;
        unique.push(UniqueWriteOp { id: ops.len(), write: false, value: *value, began, ended });
        ops.push(op);
    }
    let result = if reassigned { max_register(&unique) } else { zones(&unique) };
    if let Err(wrong) = result {
        let shown: Vec<&Op> = wrong.ids().into_iter().map(|id| ops[id]).collect();
        let value = |id: &usize| unique[*id].value.map_or("unset".into(), |v| v.to_string());
        let started = shown.iter().any(|op| matches!(op.call, Call::Resume { .. }));
        let kind = if started { Kind::Regress } else { Kind::NonLinearizable };
        finding.add(kind, shown, || match &wrong {
            Violation::NoWrite { value, .. } => {
                format!("{of} was {value}, which was never committed")
            }
            Violation::BeforeWrite { read, .. } => {
                format!("{of} was {} before that was committed", value(read))
            }
            Violation::Overlap { first, second } => {
                let one = value(&first[0]);
                let two = value(&second[0]);
                format!("{of} would have to be {one} and {two} at once")
            }
            Violation::Within { inner, outer } => {
                let one = value(&inner[0]);
                let two = value(&outer[0]);
                format!("{of} was {one} during an interval in which it had to be {two}")
            }
        });
    }
}
