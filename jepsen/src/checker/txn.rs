//! Checks transactions: no message is visible before its commit or after its rollback, every
//! committed message is delivered, and the total balance is conserved.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::leases::Deliveries;
use crate::checker::{CheckContext, Finding, Kind, MS, SendOutcome};
use crate::history::{Call, Message, Op, Resolution, Response};

/// The operations of one transaction.
#[derive(Default)]
struct Transfer<'a> {
    from: u32,
    to: u32,
    amount: u64,
    fate: Option<SendOutcome>,
    /// When the half message was acknowledged; `u64::MAX` if it never was.
    prepared: u64,
    /// The producer's decision, or the confirmed outcome if both outcomes were requested.
    decided: Option<Resolution>,
    /// Both outcomes were requested, and neither was confirmed.
    open: bool,
    ends: Vec<(&'a Op, Resolution)>,
    checks: Vec<(&'a Op, Resolution)>,
    prepare: Option<&'a Op>,
}

impl<'a> Transfer<'a> {
    /// End requests and check responses that may have resolved it as `resolution`.
    fn requested(&self, resolution: Resolution) -> impl Iterator<Item = &'a Op> {
        let all = self.ends.iter().chain(&self.checks);
        all.filter(move |(op, how)| *how == resolution && !op.is_failed()).map(|(op, _)| *op)
    }

    /// The first confirmed end of this kind.
    fn confirmed(&self, resolution: Resolution) -> Option<&'a Op> {
        let ends = self.ends.iter().filter(move |(op, how)| *how == resolution && op.is_ok());
        ends.map(|(op, _)| *op).min_by_key(|op| op.ended)
    }
}

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let (transfers, parked) = transfers(ctx);
    finding.count("transactions", transfers.len());
    finding.count("given up", parked.len());
    let groups = Deliveries::of(ctx);
    for (tx, transfer) in &transfers {
        conflict(*tx, transfer, &mut finding);
        transaction_checks(ctx, *tx, transfer, &parked, &mut finding);
    }
    for (name, deliveries) in &groups {
        let Some(group) = ctx.plan.group(name) else { continue };
        let mine = |tx: &Message| {
            ctx.sends.by_id.get(tx).is_some_and(|sent| group.keys.contains(&sent.key))
        };
        for (tx, transfer) in transfers.iter().filter(|(tx, _)| mine(tx)) {
            visibility(name, *tx, transfer, deliveries, &mut finding);
        }
        if !transfers.keys().any(mine) {
            continue;
        }
        if ctx.record.drained_group(name) {
            let mine: Vec<_> = transfers.iter().filter(|(tx, _)| mine(tx)).collect();
            arrivals(name, &mine, deliveries, &parked, &mut finding);
            balances(name, &mine, deliveries, &parked, &mut finding);
        } else {
            finding.doubt(format!("{name} was not drained, so lost commits cannot be checked"));
        }
    }
    finding
}

fn transfers<'a>(ctx: &CheckContext<'a>) -> (BTreeMap<Message, Transfer<'a>>, BTreeSet<Message>) {
    let mut transfers: BTreeMap<Message, Transfer<'_>> = BTreeMap::new();
    let mut parked = BTreeSet::new();
    let mut indeterminate = Vec::new();
    for op in &ctx.record.ops {
        match (&op.call, op.answer()) {
            (Call::Prepare { tx, from, to, amount, .. }, _) => {
                let transfer = transfers.entry(*tx).or_default();
                transfer.from = *from;
                transfer.to = *to;
                transfer.amount = *amount;
                transfer.prepare = Some(op);
                let sent = ctx.sends.by_id.get(tx);
                transfer.fate = sent.map(|s| s.fate);
                transfer.prepared = sent.map_or(u64::MAX, |s| s.acked);
            }
            (Call::Decide { tx, resolution }, _) => {
                transfers.entry(*tx).or_default().decided = Some(*resolution);
            }
            (Call::End { tx, resolution }, _) => {
                transfers.entry(*tx).or_default().ends.push((op, *resolution));
            }
            (Call::Check { tx }, Some(Response::Check { resolution })) => {
                transfers.entry(*tx).or_default().checks.push((op, *resolution));
            }
            (Call::Check { tx }, None) if !op.is_failed() => indeterminate.push((*tx, op)),
            (Call::Parked {}, Some(Response::Parked { txs })) => parked.extend(txs),
            _ => {}
        }
    }
    // An indeterminate check response may have reached the cluster. It carries the producer's
    // decision, and an undecided transaction counts as a rollback.
    for (tx, op) in indeterminate {
        let transfer = transfers.entry(tx).or_default();
        let response = transfer.decided.unwrap_or(Resolution::Rollback);
        transfer.checks.push((op, response));
    }
    for transfer in transfers.values_mut() {
        let requested = |how| transfer.ends.iter().any(|(_, end)| *end == how);
        if requested(Resolution::Commit) && requested(Resolution::Rollback) {
            let ends = [Resolution::Commit, Resolution::Rollback];
            let confirmed = ends.into_iter().find(|how| transfer.confirmed(*how).is_some());
            transfer.decided = confirmed;
            transfer.open = confirmed.is_none();
        }
    }
    (transfers, parked)
}

fn conflict(tx: Message, transfer: &Transfer<'_>, finding: &mut Finding) {
    let commit = transfer.confirmed(Resolution::Commit);
    let rollback = transfer.confirmed(Resolution::Rollback);
    if let (Some(commit), Some(rollback)) = (commit, rollback) {
        finding.add(Kind::Conflict, [commit, rollback], || {
            format!("a commit and a rollback of {tx} were both confirmed")
        });
    }
}

fn visibility(
    name: &str,
    tx: Message,
    transfer: &Transfer<'_>,
    deliveries: &Deliveries<'_>,
    finding: &mut Finding,
) {
    let Some(first) = deliveries.leases_of(tx).next() else { return };
    let prepare = transfer.prepare.into_iter();
    let requested = transfer.requested(Resolution::Commit).map(|op| op.began).min();
    if let Some(rollback) = transfer.confirmed(Resolution::Rollback) {
        let ops = prepare.chain([rollback, first.op]);
        finding.add(Kind::PhantomCommit, ops, || format!("{name} got {tx}, which was rolled back"));
    } else if requested.is_none() && transfer.decided == Some(Resolution::Rollback) {
        finding.add(Kind::PhantomCommit, prepare.chain([first.op]), || {
            format!("{name} got {tx}, which its producer decided to roll back")
        });
    } else if requested.is_none_or(|requested| first.op.ended < requested) {
        finding.add(Kind::EarlyHalf, prepare.chain([first.op]), || {
            format!("{name} got {tx} before its commit was invoked")
        });
    }
}

/// Whether a transaction must have been delivered by the end of the drain.
fn must_arrive(tx: Message, transfer: &Transfer<'_>, parked: &BTreeSet<Message>) -> bool {
    let confirmed = transfer.confirmed(Resolution::Commit).is_some();
    let decided =
        transfer.decided == Some(Resolution::Commit) && transfer.fate == Some(SendOutcome::Done);
    confirmed || decided && !parked.contains(&tx)
}

fn arrivals(
    name: &str,
    transfers: &[(&Message, &Transfer<'_>)],
    deliveries: &Deliveries<'_>,
    parked: &BTreeSet<Message>,
    finding: &mut Finding,
) {
    for (tx, transfer) in transfers {
        let arrived = deliveries.of_message.contains_key(tx) || deliveries.dead.contains_key(tx);
        if !arrived && must_arrive(**tx, transfer, parked) {
            let ops = transfer.prepare.into_iter().chain(transfer.ends.iter().map(|(op, _)| *op));
            finding.add(Kind::LostCommit, ops, || {
                format!("{tx} was committed, but {name} never got it")
            });
        }
    }
}

/// Each commit debits its source account, and each delivered transfer credits its target once.
fn balances(
    name: &str,
    transfers: &[(&Message, &Transfer<'_>)],
    deliveries: &Deliveries<'_>,
    parked: &BTreeSet<Message>,
    finding: &mut Finding,
) {
    let mut accounts: BTreeMap<u32, i128> = BTreeMap::new();
    let mut events = Vec::new();
    for (tx, transfer) in transfers.iter().filter(|(_, transfer)| !transfer.open) {
        let amount = i128::from(transfer.amount);
        let debited = transfer.decided == Some(Resolution::Commit)
            && (deliveries.of_message.contains_key(tx) || must_arrive(**tx, transfer, parked));
        let credited = deliveries.of_message.contains_key(tx) || deliveries.dead.contains_key(tx);
        if debited {
            *accounts.entry(transfer.from).or_default() -= amount;
        }
        if credited {
            *accounts.entry(transfer.to).or_default() += amount;
        }
        if debited != credited {
            events.extend(transfer.prepare.map(|op| op.index));
        }
    }
    let sum: i128 = accounts.values().sum();
    if sum != 0 {
        events.truncate(8);
        finding.add_at(Kind::Unbalanced, events, || {
            format!("for {name} the sum of {} accounts changed by {sum}", accounts.len())
        });
    }
}

fn transaction_checks(
    ctx: &CheckContext<'_>,
    tx: Message,
    transfer: &Transfer<'_>,
    parked: &BTreeSet<Message>,
    finding: &mut Finding,
) {
    let limits = &ctx.plan.limits;
    let timeout = limits.transaction_timeout_ms * MS;
    let interval = limits.check_interval_ms * MS;
    let slack = limits.redelivery_ms * MS;
    finding.count("checks", transfer.checks.len());
    let ends = [Resolution::Commit, Resolution::Rollback].map(|how| transfer.confirmed(how));
    let resolved = ends.into_iter().flatten().min_by_key(|op| op.ended);
    if let Some(resolved) = resolved {
        for (check, _) in &transfer.checks {
            if resolved.ended + interval + slack >= check.began {
                continue;
            }
            finding.count("checks after the end", 1);
            let calm = ctx.timeline.calm(resolved.ended, check.began).is_some();
            if calm {
                finding.add(Kind::CheckAfterResolve, [resolved, *check], || {
                    format!("{tx} was checked long after its outcome was confirmed")
                });
            }
        }
        return;
    }
    // An indeterminate end may have resolved it.
    let unresolved = transfer.ends.iter().all(|(op, _)| op.is_failed());
    if !unresolved || !transfer.checks.is_empty() || transfer.fate != Some(SendOutcome::Done) {
        return;
    }
    // Frequent faults may leave no time for a check, so only the time after the last one counts.
    let Some((settled, _)) = ctx.timeline.calm(ctx.record.end, ctx.record.end) else {
        return;
    };
    let due = transfer.prepared.max(settled).saturating_add(timeout + interval + slack);
    if due < ctx.record.end && !parked.contains(&tx) {
        finding.add(Kind::CheckMissing, transfer.prepare, || {
            format!("{tx} was unresolved, but its producer got no transaction check")
        });
    }
}
