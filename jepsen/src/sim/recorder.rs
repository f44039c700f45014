//! Records client operations as a fault run's history, so that the same checkers apply.
//!
//! All clients run on one thread, so each event has a distinct time, comparable across clients.

use std::sync::{Arc, Mutex, MutexGuard};

use jepsen::history::{
    Answer, Body, Call, Event, Failure, Group, Key, Limits, Observation, Plan, Process, Queue,
    Record, Wants, Workload,
};
use jepsen::judge::{judge, slice};
use raft::ProposeError;

use crate::journal::Journal;

/// What is invisible, late or to be asked about follows the log's time, which is none of the
/// simulation's clocks: that is judged where it is known. By those clocks, anything is in time.
const ANY_TIME_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Debug, Clone)]
pub(crate) struct Recorder {
    journal: Journal,
    events: Arc<Mutex<Vec<Event>>>,
}

/// A request under way. Whoever drops it does not know what became of it.
#[derive(Debug)]
#[must_use]
pub(crate) struct Asked {
    process: Process,
    name: &'static str,
}

impl Recorder {
    pub(crate) fn new(journal: Journal) -> Recorder {
        Recorder { journal, events: Arc::default() }
    }

    fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        self.events.lock().expect("nobody panics with it")
    }

    fn record(&self, process: Option<Process>, body: Body) -> Process {
        let now = u64::try_from(self.journal.now().as_nanos()).expect("a run is short");
        let mut events = self.events();
        let index = events.len() as u64;
        let time = events.last().map_or(now, |last| now.max(last.time + 1));
        // Each request is a process of its own: who is not answered must not go on.
        let process = process.unwrap_or(Process::Client(index));
        events.push(Event { index, time, process, body });
        process
    }

    pub(crate) fn asks(&self, call: Call) -> Asked {
        let name = call.name();
        let process = self.record(None, Body::Invoke { call, node: None });
        Asked { process, name }
    }

    #[allow(clippy::needless_pass_by_value, reason = "a request is answered once")]
    pub(crate) fn answered(&self, asked: Asked, answer: Answer) {
        self.record(Some(asked.process), Body::Ok(answer));
    }

    /// It was not done, and never will be.
    #[allow(clippy::needless_pass_by_value, reason = "a request is answered once")]
    pub(crate) fn refused(&self, asked: Asked) {
        let (name, failure) = (asked.name.to_owned(), Failure::default());
        self.record(Some(asked.process), Body::Fail { name, failure });
    }

    /// There is no outcome, for this reason.
    pub(crate) fn without_outcome(&self, asked: Asked, error: &ProposeError) {
        if *error != ProposeError::Unknown {
            self.refused(asked);
        }
    }

    /// A queue was read to its end after the last fault.
    pub(crate) fn drained(&self, key: Key) {
        let seen = Body::Observed(Observation::DrainedKey { key });
        self.record(Some(Process::Observer), seen);
    }

    /// Has the checkers judge it, with the names of the consumer groups and whether they keep order. The
    /// first anomaly is told with the events that show it.
    pub(crate) fn judge(&self, seed: u64, topic: &str, queues: u32, groups: &[(&str, bool)]) {
        let events = self.events().clone();
        let record = match Record::of(events.iter().cloned()) {
            Ok(record) => record,
            Err(error) => return self.journal.violated(format_args!("the record: {error}")),
        };
        let judgement = judge(&plan(seed, topic, queues, groups), &record);
        let found = judgement.property.values().flat_map(|finding| finding.anomalies.values());
        let Some(anomaly) = found.flat_map(|found| &found.examples).next() else { return };
        for line in slice(&events, anomaly).lines {
            self.journal.note("history", line);
        }
        self.journal.violated(format_args!("{}: {}", anomaly.kind, anomaly.what));
    }
}

fn plan(seed: u64, topic: &str, queues: u32, groups: &[(&str, bool)]) -> Plan {
    let queue = |id| Queue { topic: topic.to_owned(), broker: String::new(), id };
    let group = |(name, fifo): &(&str, bool)| Group {
        name: (*name).to_owned(),
        keys: (0..queues).collect(),
        fifo: *fifo,
        ..Group::default()
    };
    Plan {
        run: format!("sim-{seed}"),
        workloads: vec![Workload::Log, Workload::Queue, Workload::Fifo, Workload::Txn],
        nemeses: Vec::new(),
        seed,
        nodes: Vec::new(),
        keys: (0..queues).map(queue).collect(),
        groups: groups.iter().map(group).collect(),
        expires: true,
        beyond_model: false,
        wall_start_ms: 0,
        version: String::new(),
        command: String::new(),
        limits: Limits {
            clock_slack_ms: ANY_TIME_MS,
            redelivery_ms: ANY_TIME_MS,
            ..Limits::default()
        },
        wants: Wants::default(),
    }
}
