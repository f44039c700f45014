//! Producers that respond to transaction checks from the ledger.

use std::sync::{Arc, Mutex};

use tokio::sync::Mutex as Turn;
use tokio::sync::mpsc::Receiver;

use super::recorder::Recorder;
use crate::client::{Failure, Question, Remoting, Rpc, wire_resolution};
use crate::generator::Ledger;
use crate::history::{Answer, Body, Call, Failure as Told, Process, Resolution};

/// Questions that are answered at a time: one by one, a busy machine would be asked faster than it
/// answers.
pub(super) const AT_ONCE: u64 = 8;

/// Answers one question after the other, until nobody asks any more. An answer that is lost leads to
/// another question.
pub(super) async fn answer(
    questions: Arc<Turn<Receiver<Question>>>,
    (points, mut remoting): (Vec<(String, Rpc)>, Option<Remoting>),
    topic: String,
    ledger: Arc<Mutex<Ledger>>,
    (mut process, processes): (u64, u64),
    recorder: Arc<Recorder>,
) {
    let mut at = 0;
    while let Some(question) = next(&questions).await {
        let tx = question.tx;
        let resolution = ledger.lock().expect("no holder panics").answer(tx);
        let (node, rpc) = &points[at % points.len()];
        let who = Process::Client(process);
        let call = Call::Check { tx };
        recorder.record(who, Body::Invoke { call, node: Some(node.clone()) });
        let (id, transaction) = (&question.message_id, &question.transaction);
        let result = match (resolution, &mut remoting) {
            // A classic producer also responds when it does not know yet.
            (_, Some(classic)) => classic.answer_check(rpc.address(), &question, resolution).await,
            // Who does not know yet says nothing, and is asked again.
            (Resolution::Undecided, None) => Ok(()),
            (known, None) => {
                rpc.answer_check(&topic, id, transaction, wire_resolution(known)).await
            }
        };
        let name = String::from("check");
        let told =
            |failure: &Failure| Told { code: failure.code(), text: failure.message().into() };
        let body = match &result {
            Ok(()) => Body::Ok(Answer::Check { resolution }),
            // The question was asked, whatever became of the answer.
            Err(failure @ Failure::Unknown { .. }) => {
                process += processes;
                Body::Info { name, failure: told(failure) }
            }
            Err(failure) => Body::Fail { name, failure: told(failure) },
        };
        recorder.record(who, body);
        if result.is_err() {
            at += 1;
        }
    }
}

/// Whoever is free takes the next one.
async fn next(questions: &Turn<Receiver<Question>>) -> Option<Question> {
    questions.lock().await.recv().await
}
