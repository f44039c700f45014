//! The excerpt of a history that shows an anomaly: its events, and nearby events on the same
//! object.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::checker::Anomaly;
use crate::history::{Body, Call, Event, Message, Response};

/// Operations shown before and after those of the anomaly.
const NEIGHBOURS: usize = 20;
/// Events on each side that are searched for neighbours, so that a long history is not scanned for
/// each anomaly.
const REACH: u64 = 100_000;

/// An excerpt of a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    pub anomaly: Anomaly,
    /// In history order.
    pub lines: Vec<String>,
    /// For each line, whether it is an event of the anomaly.
    pub own: Vec<bool>,
}

/// An object that an event refers to. Events with a common subject are neighbours.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject<'a> {
    Key(u32),
    Message(Message),
    Group(&'a str),
    Register(&'a str),
}

fn subjects(body: &Body) -> Vec<Subject<'_>> {
    match body {
        Body::Invoke { call, .. } => of_call(call),
        Body::Ok(answer) => of_answer(answer),
        Body::Fail { .. } | Body::Info { .. } | Body::Fault(_) | Body::Observed(_) => Vec::new(),
    }
}

fn of_call(call: &Call) -> Vec<Subject<'_>> {
    let mut found: Vec<Subject<'_>> = call.key().map(Subject::Key).into_iter().collect();
    match call {
        Call::Send { ids, .. } => found.extend(ids.iter().copied().map(Subject::Message)),
        Call::Recall { id } | Call::Lookup { id, .. } => found.push(Subject::Message(*id)),
        Call::Ack { id, .. } | Call::ChangeInvisible { id, .. } => {
            found.push(Subject::Message(*id));
        }
        Call::Prepare { tx, .. }
        | Call::Decide { tx, .. }
        | Call::End { tx, .. }
        | Call::Check { tx } => found.push(Subject::Message(*tx)),
        Call::Member { group, .. } | Call::Assignment { group, .. } => {
            found.push(Subject::Group(group));
        }
        Call::Write { register, .. } | Call::Cas { register, .. } | Call::Read { register } => {
            found.push(Subject::Register(register));
        }
        Call::Add { set, .. } | Call::Remove { set, .. } | Call::List { set } => {
            found.push(Subject::Register(set));
        }
        Call::Route { topic } => found.push(Subject::Register(topic)),
        Call::Grant { user } | Call::Revoke { user, .. } | Call::Probe { user, .. } => {
            found.push(Subject::Register(user));
        }
        Call::Poll { .. }
        | Call::MaxOffset { .. }
        | Call::MinOffset { .. }
        | Call::Receive { .. }
        | Call::Extend { .. }
        | Call::DeadLetters { .. }
        | Call::Commit { .. }
        | Call::Query { .. }
        | Call::Resume { .. }
        | Call::Parked {} => {}
    }
    found
}

fn of_answer(answer: &Response) -> Vec<Subject<'_>> {
    match answer {
        Response::Poll { entries, .. } => entries.iter().map(|e| Subject::Message(e.id)).collect(),
        Response::Receive { deliveries, .. } => {
            deliveries.iter().map(|d| Subject::Message(d.id)).collect()
        }
        _ => Vec::new(),
    }
}

/// The events of an anomaly, the faults around them, and their nearest neighbours.
#[must_use]
pub fn slice(events: &[Event], anomaly: &Anomaly) -> Slice {
    let at = |index: &u64| usize::try_from(*index).ok().and_then(|index| events.get(index));
    let own: Vec<&Event> = anomaly.events.iter().filter_map(at).collect();
    // Events on the same message rank before those on the same queue.
    let about: BTreeSet<Subject<'_>> = own.iter().flat_map(|e| subjects(&e.body)).collect();
    let messages: BTreeSet<&Subject<'_>> =
        about.iter().filter(|s| matches!(s, Subject::Message(_))).collect();
    let mut shown: BTreeSet<u64> = own.iter().map(|e| e.index).collect();
    let (first, last) = match (own.first(), own.last()) {
        (Some(first), Some(last)) => (first.index, last.index),
        _ => return Slice { anomaly: anomaly.clone(), lines: Vec::new(), own: Vec::new() },
    };
    let near = |event: &&Event| event.index.abs_diff(first).min(event.index.abs_diff(last));
    let from = first.saturating_sub(REACH);
    let around = events.iter().skip(usize::try_from(from).unwrap_or(usize::MAX));
    let mut related: Vec<(bool, u64, &Event)> = around
        .take_while(|event| event.index <= last.saturating_add(REACH))
        .filter_map(|event| {
            let of = subjects(&event.body);
            let same = of.iter().any(|s| messages.contains(s));
            let fault = matches!(event.body, Body::Fault(_)) && near(&event) < 2_000;
            (same || fault || of.iter().any(|s| about.contains(s)))
                .then(|| (!same, near(&event), event))
        })
        .collect();
    related.sort_by_key(|(other, near, _)| (*other, *near));
    shown.extend(related.iter().take(2 * NEIGHBOURS).map(|(_, _, event)| event.index));
    // Invocations and completions are shown in pairs.
    let with: Vec<u64> = shown.iter().filter_map(|index| partner(events, at(index)?)).collect();
    shown.extend(with);
    let shown: Vec<&Event> = shown.iter().filter_map(at).collect();
    Slice {
        anomaly: anomaly.clone(),
        own: shown.iter().map(|e| anomaly.events.contains(&e.index)).collect(),
        lines: shown.iter().map(|e| e.to_line()).collect(),
    }
}

/// The completion of an invocation, or the invocation of a completion.
fn partner(events: &[Event], event: &Event) -> Option<u64> {
    let position = usize::try_from(event.index).ok()?;
    let mine = |other: &&Event| other.process == event.process;
    match event.body {
        Body::Invoke { .. } => events[position + 1..].iter().find(mine).map(|e| e.index),
        Body::Ok(_) | Body::Fail { .. } | Body::Info { .. } => {
            events[..position].iter().rev().find(mine).map(|e| e.index)
        }
        Body::Fault(_) | Body::Observed(_) => None,
    }
}
