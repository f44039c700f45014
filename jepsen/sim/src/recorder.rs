//! Records client operations as a fault run's history, so that the same checkers apply.
//!
//! All clients run on one thread, so each event has a distinct time, comparable across clients.

use std::sync::Arc;

use jepsen::checker::{check, slice};
use jepsen::history::{
    Body, Call, Event, Failure, Group, Key, Limits, MinCoverage, Observation, Plan, Process, Queue,
    Record, Response, Workload,
};
use parking_lot::{Mutex, MutexGuard};
use raft::ProposeError;

use crate::journal::Journal;

/// Disables the checkers' time limits. Invisibility, delays and transaction checks follow log time,
/// which the history does not record; the simulation checks them itself.
const ANY_TIME_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Debug, Clone)]
pub(crate) struct Recorder {
    journal: Journal,
    events: Arc<Mutex<Vec<Event>>>,
}

/// An operation in flight. Dropping it leaves its outcome indeterminate.
#[derive(Debug)]
#[must_use]
pub(crate) struct Invocation {
    process: Process,
    name: &'static str,
}

impl Recorder {
    pub(crate) fn new(journal: Journal) -> Recorder {
        Recorder { journal, events: Arc::default() }
    }

    fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        self.events.lock()
    }

    fn record(&self, process: Option<Process>, body: Body) -> Process {
        let now = u64::try_from(self.journal.now().as_nanos()).expect("a run is short");
        let mut events = self.events();
        let index = events.len() as u64;
        let time = events.last().map_or(now, |last| now.max(last.time + 1));
        // Each operation has its own process, because a process must not continue after an
        // indeterminate operation.
        let process = process.unwrap_or(Process::Client(index));
        events.push(Event { index, time, process, body });
        process
    }

    pub(crate) fn invoke(&self, call: Call) -> Invocation {
        let name = call.name();
        let process = self.record(None, Body::Invoke { call, node: None });
        Invocation { process, name }
    }

    #[allow(clippy::needless_pass_by_value, reason = "an operation completes once")]
    pub(crate) fn ok(&self, invocation: Invocation, answer: Response) {
        self.record(Some(invocation.process), Body::Ok(answer));
    }

    /// Records a definite failure.
    #[allow(clippy::needless_pass_by_value, reason = "an operation completes once")]
    pub(crate) fn fail(&self, invocation: Invocation) {
        let name = invocation.name.to_owned();
        let failure = Failure::default();
        self.record(Some(invocation.process), Body::Fail { name, failure });
    }

    /// Records a failed proposal, unless its outcome is unknown.
    pub(crate) fn proposal_failed(&self, invocation: Invocation, error: &ProposeError) {
        if *error != ProposeError::Unknown {
            self.fail(invocation);
        }
    }

    /// A queue was read to its end after the last fault.
    pub(crate) fn drained(&self, key: Key) {
        let seen = Body::Observed(Observation::DrainedKey { key });
        self.record(Some(Process::Observer), seen);
    }

    /// Runs the checkers, and reports the first anomaly with the events that show it. `groups` has
    /// each consumer group's name and whether it is FIFO.
    pub(crate) fn check(&self, seed: u64, topic: &str, queues: u32, groups: &[(&str, bool)]) {
        let events = self.events().clone();
        let record = match Record::of(events.iter().cloned()) {
            Ok(record) => record,
            Err(error) => return self.journal.violated(format_args!("malformed history: {error}")),
        };
        let results = check(&plan(seed, topic, queues, groups), &record);
        let found = results.property.values().flat_map(|finding| finding.anomalies.values());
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
        wants: MinCoverage::default(),
    }
}
