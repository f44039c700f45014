//! Edits of a recorded history.

use jepsen::history::{
    Body, Call, Delivery, Entry, Event, Failure, Message, Observation, Op, Outcome, Process,
    Record, Response,
};

use crate::world::{History, MS};

/// A history being edited. Operations are looked up in the original record, and events keep their
/// indexes until [`Edit::close`].
pub struct Edit {
    history: History,
    pub record: Record,
    removed: Vec<u64>,
    added: u64,
}

impl Edit {
    pub fn of(history: &History) -> Self {
        let record = Record::of(history.events.iter().cloned()).expect("a paired history");
        Self { history: history.clone(), record, removed: Vec::new(), added: 0 }
    }

    pub fn close(mut self) -> History {
        let removed = self.removed;
        self.history.events.retain(|e| !removed.contains(&e.index));
        self.history.ordered()
    }

    pub fn plan(&mut self) -> &mut jepsen::history::Plan {
        &mut self.history.plan
    }

    /// The middle one of the operations that match `wanted`.
    pub fn find(&self, wanted: impl Fn(&Op) -> bool) -> Op {
        let all: Vec<&Op> = self.record.ops.iter().filter(|op| wanted(op)).collect();
        assert!(!all.is_empty(), "no operation to change");
        all[all.len() / 2].clone()
    }

    pub fn all(&self, wanted: impl Fn(&Op) -> bool) -> Vec<Op> {
        self.record.ops.iter().filter(|op| wanted(op)).cloned().collect()
    }

    pub fn event(&mut self, index: u64) -> &mut Event {
        let position = usize::try_from(index).expect("an index");
        &mut self.history.events[position]
    }

    pub fn events(&mut self) -> &mut Vec<Event> {
        &mut self.history.events
    }

    pub fn call(&mut self, op: &Op) -> &mut Call {
        match &mut self.event(op.index).body {
            Body::Invoke { call, .. } => call,
            other => panic!("{other:?} is not an invocation"),
        }
    }

    pub fn answer(&mut self, op: &Op) -> &mut Response {
        match &mut self.event(op.completion.expect("a completion")).body {
            Body::Ok(answer) => answer,
            other => panic!("{other:?} is not an ok completion"),
        }
    }

    pub fn remove(&mut self, op: &Op) {
        self.removed.push(op.index);
        self.removed.extend(op.completion);
    }

    /// Makes an operation a definite failure.
    pub fn fail(&mut self, op: &Op) {
        let name = op.call.name().to_owned();
        let failure = Failure { code: 50_002, text: "changed".into() };
        self.event(op.completion.expect("a completion")).body = Body::Fail { name, failure };
    }

    /// Appends an observation.
    pub fn observe(&mut self, seen: Observation) {
        let last = self.history.events.last().expect("an event").clone();
        let index = last.index + 1_000_000;
        let process = Process::Observer;
        self.history.events.push(Event { index, process, body: Body::Observed(seen), ..last });
    }

    /// Adds an operation of a new process.
    pub fn insert(&mut self, began: u64, ended: u64, call: Call, outcome: Outcome) {
        self.added += 1;
        let process = Process::Client(900_000 + self.added);
        let name = call.name().to_owned();
        let body = match outcome {
            Outcome::Ok(answer) => Body::Ok(answer),
            Outcome::Failed(failure) => Body::Fail { name, failure },
            Outcome::Unknown(failure) => Body::Info { name, failure },
        };
        let index = self.history.events.len() as u64;
        let invoke = Body::Invoke { call, node: None };
        self.history.events.push(Event { index, time: began, process, body: invoke });
        self.history.events.push(Event { index: index + 1, time: ended, process, body });
    }

    /// Adds a delivery to a group, and returns its handle.
    pub fn deliver(
        &mut self,
        at: u64,
        group: &str,
        key: u32,
        id: Message,
        offset: Option<u64>,
    ) -> u64 {
        let group = group.to_owned();
        let attempt_id = None;
        let call = Call::Receive { group, key, invisible_ms: 1_000, wait_ms: 0, attempt_id };
        let handle = 1_000_000 + self.added;
        let delivery = Delivery { id, offset, key: None, handle, attempt: 1 };
        let answer = Response::Receive { deliveries: vec![delivery], corrupt: Vec::new() };
        self.insert(at, at + MS / 100, call, Outcome::Ok(answer));
        handle
    }

    /// Removes a message from the receives of one group, or of all.
    pub fn undeliver(&mut self, group: Option<&str>, id: Message) {
        for op in self.receives(group, id) {
            self.deliveries(&op).retain(|d| d.id != id);
        }
    }

    /// Removes a message's deliveries to a group, and the group's acks of it.
    pub fn withhold(&mut self, group: &str, id: Message) {
        self.undeliver(Some(group), id);
        let acks = self.all(|op| {
            matches!(&op.call, Call::Ack { group: g, id: acked, .. } if g == group && *acked == id)
        });
        acks.iter().for_each(|ack| self.remove(ack));
    }

    pub fn receives(&self, wanted: Option<&str>, id: Message) -> Vec<Op> {
        self.all(|op| {
            matches!(&op.call, Call::Receive { group, .. } if wanted.is_none_or(|w| w == group))
                && delivered(op).iter().any(|d| d.id == id)
        })
    }

    pub fn deliveries(&mut self, op: &Op) -> &mut Vec<Delivery> {
        match self.answer(op) {
            Response::Receive { deliveries, .. } => deliveries,
            other => panic!("{other:?} is not a receive"),
        }
    }

    pub fn entries(&mut self, op: &Op) -> &mut Vec<Entry> {
        match self.answer(op) {
            Response::Poll { entries, .. } => entries,
            other => panic!("{other:?} is not a poll"),
        }
    }

    /// Swaps two messages in all reads and deliveries, and swaps their acknowledged offsets.
    pub fn exchange(&mut self, one: Message, two: Message) {
        let swap = |id: &mut Message| {
            *id = if *id == one {
                two
            } else if *id == two {
                one
            } else {
                *id
            };
        };
        let at_one = self.offset(one);
        let at_two = self.offset(two);
        for event in &mut self.history.events {
            match &mut event.body {
                Body::Ok(Response::Poll { entries, .. }) => {
                    entries.iter_mut().for_each(|e| swap(&mut e.id));
                }
                Body::Ok(Response::Receive { deliveries, .. }) => {
                    deliveries.iter_mut().for_each(|d| swap(&mut d.id));
                }
                _ => {}
            }
        }
        for (id, offset) in [(one, at_two), (two, at_one)] {
            let op = self.sent(id);
            *self.answer(&op) = Response::Send { offsets: vec![offset] };
        }
        let lookups = self.all(|op| {
            matches!(&op.call, Call::Lookup { id, .. } if *id == one || *id == two) && op.is_ok()
        });
        lookups.iter().for_each(|op| self.remove(op));
    }

    /// The acknowledged send of one message.
    pub fn sent(&self, wanted: Message) -> Op {
        self.find(|op| sends(op).contains(&wanted) && op.is_ok())
    }

    pub fn offset(&self, id: Message) -> u64 {
        match self.sent(id).answer() {
            Some(Response::Send { offsets }) => offsets[0],
            other => panic!("{other:?} has no offset"),
        }
    }
}

pub fn sends(op: &Op) -> &[Message] {
    match &op.call {
        Call::Send { ids, .. } => ids,
        Call::Prepare { tx, .. } => std::slice::from_ref(tx),
        _ => &[],
    }
}

/// The deliveries of a receive.
pub fn delivered(op: &Op) -> &[Delivery] {
    match op.answer() {
        Some(Response::Receive { deliveries, .. }) => deliveries,
        _ => &[],
    }
}

/// The entries of a poll.
pub fn read(op: &Op) -> &[Entry] {
    match op.answer() {
        Some(Response::Poll { entries, .. }) => entries,
        _ => &[],
    }
}
