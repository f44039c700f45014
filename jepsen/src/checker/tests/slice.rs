//! Tests of the history excerpt that is shown with an anomaly.

use super::builder::{fault, message as m, send, unknown};
use crate::checker::{Anomaly, Kind, slice};
use crate::history::{Body, Call, Entry, Event, Key, Message, Process, Response};

/// A sequential history, with one client per operation.
#[derive(Default)]
struct Events(Vec<Event>);

impl Events {
    fn push(&mut self, process: Process, body: Body) {
        let index = self.0.len() as u64;
        self.0.push(Event { index, time: index, process, body });
    }

    fn op(mut self, call: Call, answer: Body) -> Self {
        let process = Process::Client(self.0.len() as u64);
        self.push(process, Body::Invoke { call, node: None });
        self.push(process, answer);
        self
    }

    fn polls(self, key: Key, ids: &[Message]) -> Self {
        let entries = ids.iter().map(|id| Entry { offset: 0, id: *id }).collect();
        let answer = Response::Poll { entries, corrupt: vec![] };
        self.op(Call::Poll { key, from: None, group: None }, Body::Ok(answer))
    }

    /// The indexes in the excerpt of an anomaly with these events.
    fn shown(&self, events: &[u64]) -> Vec<u64> {
        let what = String::new();
        let slice = slice(&self.0, &Anomaly { kind: Kind::Gap, what, events: events.into() });
        let lines: Vec<String> = self.0.iter().map(Event::to_line).collect();
        let place = |line: &String| lines.iter().position(|other| other == line).unwrap() as u64;
        let shown: Vec<u64> = slice.lines.iter().map(place).collect();
        let own: Vec<u64> =
            shown.iter().zip(&slice.own).filter(|(_, own)| **own).map(|(at, _)| *at).collect();
        assert_eq!(own, events, "the anomaly's events are marked");
        shown
    }
}

fn sent() -> Body {
    Body::Ok(Response::Send { offsets: vec![0] })
}

#[test]
fn operations_on_the_same_queue_or_message_are_shown_with_their_completions() {
    let mut events = Events::default().op(send(m(1)), sent()).polls(1, &[]).polls(0, &[]);
    events.push(Process::Nemesis, Body::Fault(fault("kill", "n1")));
    let events = events.polls(1, &[m(1)]).polls(1, &[m(2)]);
    // The send, another read of its queue, the fault, and a read that shows the message.
    assert_eq!(events.shown(&[0]), [0, 1, 4, 5, 6, 7, 8]);
    assert_eq!(events.shown(&[]), [0; 0]);
    assert_eq!(events.shown(&[6]), [6], "a fault has no subject");
}

#[test]
fn operations_on_the_same_group_register_or_delivery_are_shown() {
    let with = |call: Call, answer: Response| {
        let name = call.name().to_owned();
        let crate::history::Outcome::Unknown(failure) = unknown() else { unreachable!() };
        let events = Events::default().op(call.clone(), Body::Ok(answer)).polls(5, &[]);
        events.op(call, Body::Info { name, failure }).shown(&[0])
    };
    let group = String::from("billing");
    let member = String::from("a");
    let asked = Call::Assignment { group, member };
    assert_eq!(with(asked, Response::Assignment { keys: vec![] }), [0, 1, 4, 5]);
    let read = Call::Read { register: "quota".into() };
    assert_eq!(with(read, Response::Read { value: None }), [0, 1, 4, 5]);
    let ack = Call::Ack { group: "billing".into(), id: m(1), handle: 1 };
    assert_eq!(with(ack, Response::Ack {}), [0, 1, 4, 5]);
}

#[test]
fn the_nearest_events_are_shown_and_those_of_the_message_first() {
    let mut events = Events::default().polls(1, &[m(1)]);
    for _ in 0..100 {
        events = events.polls(0, &[]);
    }
    events = events.op(send(m(1)), sent());
    for _ in 0..100 {
        events = events.polls(0, &[]);
    }
    let shown = events.shown(&[202]);
    assert!(shown.starts_with(&[0, 1]), "the message was read at the beginning: {shown:?}");
    // Forty events, with their invocations or completions.
    assert_eq!(shown.len(), 2 + 2 + 2 * 38);
    assert_eq!((shown[2], shown.last()), (164, Some(&241)));
}
