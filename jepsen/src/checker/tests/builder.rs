//! A builder of short histories, event by event. Times are in ms.

use crate::checker::{CheckContext, Finding, Kind, MS, Results, check_with};
use crate::history::{
    Call, Delivery, Entry, Failure, Fault, Group, Limits, Message, MinCoverage, Observation, Op,
    Outcome, Phase, Plan, Queue, Record, Response, Timestamped,
};

/// A history of a three-node cluster, with its plan.
#[derive(Debug, Clone)]
pub(super) struct History {
    pub plan: Plan,
    /// The process of subsequent operations.
    pub client: u64,
    /// The target of subsequent operations.
    pub node: &'static str,
    /// The invisible duration of subsequent receives.
    pub invisible_ms: u64,
    record: Record,
    events: u64,
}

/// The `nth` message of the first sender.
pub(super) fn message(nth: u32) -> Message {
    Message::new(1, nth)
}

pub(super) fn fault(class: &str, target: &str) -> Fault {
    Fault {
        fault: 0,
        class: class.into(),
        targets: vec![target.into()],
        phase: Phase::Invoked,
        leader: false,
        majority: false,
        lost_bytes: None,
        skew_ms: None,
        round_trip_ms: None,
    }
}

/// A fault of the leader.
pub(super) fn on_leader(class: &str) -> Fault {
    Fault { leader: true, ..fault(class, "n1") }
}

pub(super) fn refused() -> Outcome {
    Outcome::Failed(Failure { code: 50_002, text: "no leader".into() })
}

pub(super) fn unknown() -> Outcome {
    Outcome::Unknown(Failure { code: -4, text: "no response".into() })
}

/// A send of one message to the first queue.
pub(super) fn send(id: Message) -> Call {
    Call::Send { key: 0, ids: vec![id], message_group: None, deliver_at: None }
}

/// Like [`send`], with a delivery time by the wall clock, in ms.
pub(super) fn delayed(id: Message, at: u64) -> Call {
    Call::Send { key: 0, ids: vec![id], message_group: None, deliver_at: Some(at) }
}

/// The half message of a transfer of 5 from one account to another.
pub(super) fn half(tx: Message) -> Call {
    Call::Prepare { tx, key: 0, from: 0, to: 1, amount: 5 }
}

impl History {
    /// With the queues 0 and 1, both read by the group `billing`.
    pub(super) fn new() -> Self {
        let queue = |id| Queue { topic: "orders".into(), broker: "broker-a".into(), id };
        let billing = Group { name: "billing".into(), keys: vec![0, 1], ..Group::default() };
        let plan = Plan {
            run: "run".into(),
            workloads: vec![],
            nemeses: vec![],
            seed: 0,
            nodes: ["n1", "n2", "n3"].map(String::from).into(),
            keys: vec![queue(0), queue(1)],
            groups: vec![billing],
            expires: false,
            beyond_model: false,
            wall_start_ms: 0,
            version: String::new(),
            command: String::new(),
            limits: Limits::default(),
            wants: MinCoverage::default(),
        };
        Self {
            plan,
            client: 1,
            node: "n1",
            invisible_ms: 1_000,
            record: Record::default(),
            events: 0,
        }
    }

    /// The index of the next event.
    fn next(&mut self, at: u64) -> u64 {
        self.record.end = self.record.end.max(at * MS);
        self.events += 1;
        self.events - 1
    }

    pub(super) fn by(mut self, client: u64) -> Self {
        self.client = client;
        self
    }

    pub(super) fn op(mut self, [began, ended]: [u64; 2], call: Call, outcome: Outcome) -> Self {
        let index = self.next(began);
        let completion = self.next(ended);
        self.record.ops.push(Op {
            index,
            completion: Some(completion),
            process: self.client,
            node: Some(self.node.into()),
            began: began * MS,
            ended: ended * MS,
            call,
            outcome,
        });
        self.record.ops.sort_by_key(|op| op.began);
        self
    }

    pub(super) fn ok(self, when: [u64; 2], call: Call, answer: Response) -> Self {
        self.op(when, call, Outcome::Ok(answer))
    }

    /// An acknowledged send at an offset of the first queue.
    pub(super) fn stores(self, when: [u64; 2], id: Message, offset: u64) -> Self {
        self.ok(when, send(id), Response::Send { offsets: vec![offset] })
    }

    /// An acknowledged send of a new message.
    pub(super) fn sends(self, when: [u64; 2]) -> Self {
        let nth = self.events;
        self.stores(when, Message::new(7, u32::try_from(nth).unwrap()), nth)
    }

    /// A failed send of a new message.
    pub(super) fn fails(self, when: [u64; 2]) -> Self {
        let nth = u32::try_from(self.events).unwrap();
        self.op(when, send(Message::new(7, nth)), refused())
    }

    /// A poll of the first queue, from an offset or from the client's position.
    pub(super) fn polls(
        self,
        when: [u64; 2],
        from: Option<u64>,
        entries: &[(u64, Message)],
    ) -> Self {
        let entries = entries.iter().map(|(offset, id)| Entry { offset: *offset, id: *id });
        let answer = Response::Poll { entries: entries.collect(), corrupt: vec![] };
        self.ok(when, Call::Poll { key: 0, from, group: None }, answer)
    }

    /// A receive of `billing` from the first queue. The first handle is the invocation's index.
    pub(super) fn gets(self, when: [u64; 2], ids: &[Message]) -> Self {
        self.gets_as(when, None, 1, ids)
    }

    /// Like [`Self::gets`], with an attempt id and a delivery attempt.
    pub(super) fn gets_as(
        self,
        when: [u64; 2],
        name: Option<&str>,
        attempt: u32,
        ids: &[Message],
    ) -> Self {
        let first = self.events;
        let delivery = |(handle, id): (u64, &Message)| Delivery {
            id: *id,
            offset: None,
            key: None,
            handle,
            attempt,
        };
        let deliveries = (first..).zip(ids).map(delivery).collect();
        let call = self.receive(name);
        self.ok(when, call, Response::Receive { deliveries, corrupt: vec![] })
    }

    pub(super) fn receive(&self, name: Option<&str>) -> Call {
        Call::Receive {
            group: "billing".into(),
            key: 0,
            invisible_ms: self.invisible_ms,
            wait_ms: 0,
            attempt_id: name.map(str::to_owned),
        }
    }

    /// An ack of `billing`.
    pub(super) fn acks(self, when: [u64; 2], id: Message) -> Self {
        let call = Call::Ack { group: "billing".into(), id, handle: 0 };
        self.ok(when, call, Response::Ack {})
    }

    /// Marks the first queue and `billing` as drained.
    pub(super) fn drains(self, at: u64) -> Self {
        let group = Observation::DrainedGroup { group: "billing".into() };
        self.observes(at, group).observes(at, Observation::DrainedKey { key: 0 })
    }

    /// A read of the dead-letter queue of `billing`.
    pub(super) fn dead_letters(self, when: [u64; 2], ids: &[Message]) -> Self {
        let answer = Response::DeadLetters { ids: ids.to_vec() };
        self.ok(when, Call::DeadLetters { group: "billing".into() }, answer)
    }

    /// A fault that is invoked, installed and healed.
    pub(super) fn inject(self, fault: &Fault, [began, installed, healed]: [u64; 3]) -> Self {
        let steps = [Phase::Invoked, Phase::Installed, Phase::Healed];
        self.steps(fault, steps.into_iter().zip([began, installed, healed]))
    }

    /// A fault that is invoked, but has no effect.
    pub(super) fn skips(self, fault: &Fault, [began, skipped]: [u64; 2]) -> Self {
        self.steps(fault, [(Phase::Invoked, began), (Phase::Skipped, skipped)])
    }

    fn steps(mut self, fault: &Fault, steps: impl IntoIterator<Item = (Phase, u64)>) -> Self {
        let number = self.events;
        for (phase, at) in steps {
            let lost_bytes = fault.lost_bytes.filter(|_| phase == Phase::Invoked);
            let what = Fault { fault: number, phase, lost_bytes, ..fault.clone() };
            let index = self.next(at);
            self.record.faults.push(Timestamped { index, time: at * MS, what });
        }
        self
    }

    pub(super) fn observes(mut self, at: u64, what: Observation) -> Self {
        let index = self.next(at);
        self.record.observations.push(Timestamped { index, time: at * MS, what });
        self.record.observations.sort_by_key(|seen| seen.time);
        self
    }

    pub(super) fn leads(self, at: u64, node: &str, term: u64) -> Self {
        self.observes(at, Observation::Leader { node: node.into(), term })
    }

    pub(super) fn ready(self, at: u64) -> Self {
        self.observes(at, Observation::Ready {})
    }

    /// Applies a checker, or any other function, to the history.
    pub(super) fn check<T>(&self, function: impl FnOnce(&CheckContext<'_>) -> T) -> T {
        function(&CheckContext::new(&self.plan, &self.record))
    }

    /// The full verdict, limited to the property checkers in `only` unless that is empty.
    pub(super) fn verdict(&self, only: &[&str]) -> Results {
        let only: Vec<String> = only.iter().map(ToString::to_string).collect();
        check_with(&self.plan, &self.record, &only)
    }

    /// The anomalies that a checker finds, with their counts.
    pub(super) fn anomalies(&self, checker: fn(&CheckContext<'_>) -> Finding) -> Vec<(Kind, u64)> {
        let finding = self.check(checker);
        finding.anomalies.iter().map(|(kind, found)| (*kind, found.count)).collect()
    }
}
