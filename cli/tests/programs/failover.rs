//! `mqadmin` with several addresses, of which the first fails.

use std::{io::Read as _, net::TcpListener, process::Output};

use proto::admin::{self, error::Fate};

use crate::mocks::admin::{Cluster, mqadmin, stderr};

const IN_DOUBT: &str = "may or may not have happened";

#[track_caller]
fn assert_exit(output: &Output, code: i32) {
    assert_eq!(output.status.code(), Some(code), "{}", stderr(output));
    assert_eq!(stderr(output).contains(IN_DOUBT), code == 4, "{}", stderr(output));
}

/// A server that loses the responses to changes, a healthy one, and the list of both.
fn failing_and_healthy() -> (Cluster, Cluster, String) {
    let failing = Cluster::start();
    failing.fake.0.lock().unwrap().loses_responses = true;

    let healthy = Cluster::start();
    let addresses = format!("{};{}", failing.address(), healthy.address());
    (failing, healthy, addresses)
}

fn error(fate: Fate) -> admin::Error {
    admin::Error { fate: fate.into(), message: "no leader".into(), ..Default::default() }
}

#[test]
fn reads_and_changes_pass_over_a_frozen_address() {
    // The kernel accepts its connections, and nothing reads them.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let healthy = Cluster::start();
    let addresses = format!("{};{}", frozen.local_addr().unwrap(), healthy.address());

    std::thread::scope(|scope| {
        for command in ["topicList", "transferLeader -b broker-a -i 3"] {
            let line = format!("{command} -n {addresses}");
            scope.spawn(move || assert_exit(&mqadmin(&line), 0));
        }
    });
    assert_eq!(healthy.fake.0.lock().unwrap().transfers, [3]);
}

#[test]
fn an_idempotent_change_is_repeated_at_the_next_address() {
    let (failing, healthy, addresses) = failing_and_healthy();

    let output = mqadmin(&format!("updateQuota -t orders --messages 5 -n {addresses}"));

    assert_exit(&output, 0);
    assert!(stderr(&output).contains(&format!("continuing at {}", healthy.address())));
    for server in [failing, healthy] {
        assert_eq!(server.fake.0.lock().unwrap().changed.len(), 1);
    }
}

#[test]
fn a_failed_repetition_leaves_the_first_attempt_in_doubt() {
    let (_failing, healthy, addresses) = failing_and_healthy();

    for fate in [Fate::NotDone, Fate::Rejected] {
        healthy.fake.0.lock().unwrap().refuse = Some(error(fate));
        let output = mqadmin(&format!("deleteTopic -t orders --yes -n {addresses}"));

        assert_exit(&output, 4);
        assert!(stderr(&output).contains("no leader"), "{}", stderr(&output));
    }
}

#[test]
fn a_change_that_is_not_idempotent_is_never_sent_twice() {
    let (failing, healthy, addresses) = failing_and_healthy();

    assert_exit(&mqadmin(&format!("transferLeader -b broker-a -i 3 -n {addresses}")), 4);

    assert_eq!(failing.fake.0.lock().unwrap().transfers, [3]);
    assert!(healthy.fake.0.lock().unwrap().transfers.is_empty());
}

#[test]
fn the_outcome_of_a_read_is_never_unknown() {
    let cluster = Cluster::start();
    cluster.fake.0.lock().unwrap().refuse = Some(error(Fate::Unknown));
    assert_exit(&cluster.mqadmin("quotaList"), 3);

    // This server reads beyond the HTTP/2 preface and settings, into the request, and then closes.
    let dying = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = dying.local_addr().unwrap();
    std::thread::spawn(move || dying.accept().unwrap().0.read_exact(&mut [0; 100]));
    assert_exit(&mqadmin(&format!("topicList -n {address}")), 3);
}
