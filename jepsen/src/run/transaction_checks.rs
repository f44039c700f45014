//! Producers that respond to transaction checks from the ledger.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::sync::mpsc::Receiver;

use super::recorder::Recorder;
use crate::client::{Failure, Remoting, Rpc, TransactionCheck, wire_resolution};
use crate::generator::Ledger;
use crate::history::{Body, Call, Failure as RecordedFailure, Process, Resolution, Response};

/// Checks handled concurrently. One at a time, a busy machine would fall behind the broker.
pub(super) const CONCURRENT_CHECKS: u64 = 8;

/// Responds to checks until the channel closes. A lost response causes another check.
pub(super) async fn respond_to_checks(
    checks: Arc<AsyncMutex<Receiver<TransactionCheck>>>,
    (points, mut remoting): (Vec<(String, Rpc)>, Option<Remoting>),
    topic: String,
    ledger: Arc<Mutex<Ledger>>,
    (mut process, processes): (u64, u64),
    recorder: Arc<Recorder>,
) {
    let mut at = 0;
    while let Some(check) = next(&checks).await {
        let tx = check.tx;
        let resolution = ledger.lock().answer(tx);
        let (node, rpc) = &points[at % points.len()];
        let client = Process::Client(process);
        let call = Call::Check { tx };
        recorder.record(client, Body::Invoke { call, node: Some(node.clone()) });
        let id = &check.message_id;
        let transaction = &check.transaction;
        let result = match (resolution, &mut remoting) {
            // A classic producer also responds when it does not know yet.
            (_, Some(classic)) => classic.answer_check(rpc.address(), &check, resolution).await,
            // A gRPC producer does not respond while undecided, and gets another check.
            (Resolution::Undecided, None) => Ok(()),
            (known, None) => {
                rpc.answer_check(&topic, id, transaction, wire_resolution(known)).await
            }
        };
        let name = String::from("check");
        let recorded = |failure: &Failure| RecordedFailure {
            code: failure.code(),
            text: failure.message().into(),
        };
        let body = match &result {
            Ok(()) => Body::Ok(Response::Check { resolution }),
            // The check was received, whether or not the response arrived.
            Err(failure @ Failure::Unknown { .. }) => {
                process += processes;
                Body::Info { name, failure: recorded(failure) }
            }
            Err(failure) => Body::Fail { name, failure: recorded(failure) },
        };
        recorder.record(client, body);
        if result.is_err() {
            at += 1;
        }
    }
}

/// Takes the next check from the queue that all responders share.
async fn next(checks: &AsyncMutex<Receiver<TransactionCheck>>) -> Option<TransactionCheck> {
    checks.lock().await.recv().await
}
