//! A client's worker loop: invokes an operation, waits, and records its completion.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout};

use super::Monitor;
use super::progress::Progress;
use super::recorder::Recorder;
use crate::client::{Failure, Wire};
use crate::generator::Generator;
use crate::history::{self, Body, Call, Outcome, Process, Response};

/// The pause when the generator yields no operation.
const IDLE_PAUSE: Duration = Duration::from_millis(5);
const FAILURE_PAUSE: Duration = Duration::from_millis(10);
/// A backstop: the client's own deadlines are shorter.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The probability of changing access point after a failure.
const MOVE_PROBABILITY: f64 = 0.5;
/// The probability, per operation, of moving to the leader. That is more than once a second.
const ROUTE_PROBABILITY: f64 = 0.02;

/// The phase of the run, as the clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// All operations.
    Busy,
    /// Consumers read to the end, and producers stop.
    Draining,
    /// Clients exit.
    Over,
}

/// A generator and the connection on which its operations are performed.
pub(super) struct Worker {
    pub client: Box<dyn Generator>,
    pub wire: Wire,
    /// The current process number. After an indeterminate operation the worker takes a new one.
    pub process: u64,
    /// The stride between its process numbers.
    pub processes: u64,
    /// The mean interval between operations; `None` if the server's responses pace them.
    pub pace: Option<Duration>,
    /// The source of the current leader. With it, the client changes access point after failures
    /// and eventually moves to the leader, as official clients do. Without it, the client never
    /// moves.
    pub route: Option<Arc<Monitor>>,
    pub seed: u64,
    pub recorder: Arc<Recorder>,
    pub progress: Arc<Progress>,
    pub stage: watch::Receiver<Stage>,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "worker {}", self.process)
    }
}

impl Worker {
    pub(super) async fn work(mut self) {
        let mut random = StdRng::seed_from_u64(self.seed);
        let mut next = Instant::now();
        loop {
            let stage = *self.stage.borrow();
            if stage == Stage::Over {
                return;
            }
            if let Some(pace) = self.pace {
                sleep_until(next.into()).await;
                // Randomly staggered. A worker that falls behind does not catch up.
                next = Instant::now() + pace.mul_f64(random.random_range(0.0..2.0));
            }
            let draining = *self.stage.borrow() != Stage::Busy;
            let Some(call) = self.client.call(self.recorder.now(), draining, &mut random) else {
                sleep(IDLE_PAUSE).await;
                continue;
            };
            if let Some(route) = &self.route
                && random.random_bool(ROUTE_PROBABILITY)
                && let Some((leader, _)) = route.leader()
            {
                self.wire.move_to(leader);
            }
            let outcome = self.invoke(&call).await;
            self.client.told(&call, &outcome);
            if !matches!(outcome, Outcome::Ok(_)) {
                if self.route.is_some() && random.random_bool(MOVE_PROBABILITY) {
                    self.wire.move_on();
                }
                sleep(FAILURE_PAUSE).await;
            }
        }
    }

    async fn invoke(&mut self, call: &Call) -> Outcome {
        let process = Process::Client(self.process);
        let outcome = perform(&self.recorder, process, &mut self.wire, call, &self.progress).await;
        if matches!(outcome, Outcome::Unknown(_)) {
            self.process += self.processes;
        }
        outcome
    }
}

/// Performs and records one operation outside any worker.
pub(crate) async fn perform_once(
    recorder: &Recorder,
    process: Process,
    wire: &mut Wire,
    call: &Call,
) {
    perform(recorder, process, wire, call, &Progress::default()).await;
}

/// Performs an operation, and records its invocation and completion.
pub(super) async fn perform(
    recorder: &Recorder,
    process: Process,
    wire: &mut Wire,
    call: &Call,
    progress: &Progress,
) -> Outcome {
    let node = Some(wire.point().to_owned());
    let began = recorder.record(process, Body::Invoke { call: call.clone(), node });
    progress.on_invoke(call);
    let result = timeout(OPERATION_TIMEOUT, wire.perform(call)).await;
    let result =
        result.unwrap_or_else(|_| Err(Failure::Unknown { code: 0, message: "timed out".into() }));
    let outcome = outcome_of(call, result);
    let name = call.name().to_owned();
    let body = match outcome.clone() {
        Outcome::Ok(answer) => Body::Ok(answer),
        Outcome::Failed(failure) => Body::Fail { name, failure },
        Outcome::Unknown(failure) => Body::Info { name, failure },
    };
    let ended = recorder.record(process, body);
    progress.on_complete(call, &outcome, began, ended);
    outcome
}

fn outcome_of(call: &Call, result: Result<Response, Failure>) -> Outcome {
    match result {
        Ok(answer) => Outcome::Ok(answer),
        Err(failure) => {
            let recorded =
                history::Failure { code: failure.code(), text: truncated(failure.message()) };
            let unknown = matches!(failure, Failure::Unknown { .. }) && !call.is_read();
            if unknown { Outcome::Unknown(recorded) } else { Outcome::Failed(recorded) }
        }
    }
}

/// Truncates an error message: connection errors are long and numerous.
fn truncated(text: &str) -> String {
    const MAX_CHARS: usize = 160;
    text.chars().take(MAX_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_out_read_fails_but_a_receive_is_indeterminate() {
        let failed = |call: Call| {
            let failure = Failure::Unknown { code: 0, message: String::from("timed out") };
            matches!(outcome_of(&call, Err(failure)), Outcome::Failed(_))
        };
        assert!(failed(Call::Query { group: "g".into(), key: 0 }));
        assert!(!failed(Call::Commit { group: "g".into(), key: 0, offset: 1 }));
        let group = "g".into();
        let attempt_id = None;
        assert!(!failed(Call::Receive { group, key: 0, invisible_ms: 1, wait_ms: 0, attempt_id }));
    }
}
