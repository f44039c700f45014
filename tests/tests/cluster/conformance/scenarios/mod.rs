//! The list of scenarios, and the runner that executes them concurrently on one cluster.

use std::fmt::Write;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt};
use tests::Cluster;
use tests::official::Language;

mod acknowledging;
mod delayed;
mod env;
mod filters;
mod groups;
mod libraries;
mod messages;
mod missing;
mod ordered;
mod sharing;
mod sizes;
mod starting;
mod transactions;
mod types;

use env::TestEnv;

/// Concurrent scenarios per library. They share its process, and with more of them the Python and
/// Node.js clients miss their own deadlines on a busy machine.
const CONCURRENCY: usize = 6;
/// The timeout of one scenario, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

struct Scenario<'a> {
    name: &'static str,
    run: Pin<Box<dyn Future<Output = ()> + 'a>>,
}

/// The functions of a module as scenarios.
macro_rules! scenarios {
    ($env:ident: $($name:path),+ $(,)?) => {
        vec![$(Scenario { name: stringify!($name), run: Box::pin($name($env)) }),+]
    };
}

/// The slow ones come first, because they determine the total time.
fn all<'a>(env: &'a TestEnv<'a>) -> Vec<Scenario<'a>> {
    scenarios![env:
        filters::invalid_expression_is_refused,
        starting::invalid_topic_and_group_names_are_refused,
        acknowledging::a_changed_duration_counts_from_its_change,
        transactions::transaction_checker_commits,
        transactions::transaction_checker_rolls_back,
        ordered::an_unacknowledged_head_blocks_its_message_group,
        ordered::batch_restarts_at_its_first_unacked_message,
        acknowledging::late_ack_is_refused,
        starting::empty_poll_waits_for_its_timeout,
        starting::missing_topic_is_reported,
        delayed::messages_arrive_at_their_time,
        delayed::past_delivery_time_is_delivered_immediately,
        delayed::a_time_too_far_ahead_is_refused,
        delayed::a_message_can_be_recalled,
        ordered::two_message_groups_arrive_in_order,
        ordered::a_retry_keeps_the_order,
        ordered::a_filtered_message_group_keeps_its_order,
        groups::every_group_receives_every_message,
        sharing::consumers_of_a_group_share_its_messages,
        sharing::failed_messages_are_redelivered,
        sharing::groups_retry_independently,
        filters::tags_select_messages,
        filters::sql_expressions_select_messages,
        messages::limits_hold_to_the_byte,
        messages::invalid_messages_are_refused_with_their_code,
        messages::reserved_property_names_are_refused,
        messages::unicode_round_trips,
        missing::a_producer_needs_a_configuration,
        missing::a_simple_consumer_needs_its_parts,
        missing::a_push_consumer_needs_its_parts,
        starting::producers_start,
        starting::async_calls_behave_like_sync_calls,
        starting::invisible_durations_have_bounds,
        starting::receive_batch_size_is_clamped,
        acknowledging::acked_messages_are_not_redelivered,
        transactions::a_producer_commits_and_rolls_back,
        types::topic_accepts_only_its_message_type,
        types::priority_needs_a_priority_topic,
    ]
}

/// Runs every scenario with each of these libraries, and then panics if any failed.
pub(crate) async fn run(languages: &[Language]) {
    let chosen = |variable: &str, name: &str| match std::env::var(variable) {
        Ok(part) => name.contains(&part),
        Err(_) => true,
    };
    let cluster = Cluster::of(3).start().await;
    let languages = languages.iter().filter(|l| chosen("MQTEST_LANGUAGE", l.name()));
    let envs = futures::future::join_all(languages.map(|l| TestEnv::new(&cluster, *l))).await;
    let runs = envs.iter().map(|env| async {
        let scenarios = all(env).into_iter().filter(|s| chosen("MQTEST_SCENARIO", s.name));
        let failed = futures::stream::iter(scenarios)
            .map(|scenario| run_scenario(env, scenario))
            .buffer_unordered(CONCURRENCY);
        failed.filter_map(std::future::ready).collect::<Vec<String>>().await
    });
    let mut failed: Vec<String> =
        futures::future::join_all(runs).await.into_iter().flatten().collect();
    // This runs alone, because the libraries allow only 3 s for a send, even of 4 MiB.
    for env in &envs {
        let large = scenarios![env: sizes::maximum_body_size_is_accepted_for_every_type];
        for scenario in large.into_iter().filter(|s| chosen("MQTEST_SCENARIO", s.name)) {
            failed.extend(run_scenario(env, scenario).await);
        }
    }
    drop(envs);
    assert!(failed.is_empty(), "{} failed:\n{}", failed.len(), failed.join("\n"));
    cluster.finish().await;
}

/// Runs one scenario, and returns its failure, if any.
async fn run_scenario(env: &TestEnv<'_>, scenario: Scenario<'_>) -> Option<String> {
    let start = Instant::now();
    let mut label = format!("{} {}", env.name(), scenario.name);
    let result = tokio::time::timeout(TIMEOUT, AssertUnwindSafe(scenario.run).catch_unwind()).await;
    let problem = match result {
        Ok(Ok(())) => None,
        Ok(Err(panic)) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|t| (*t).to_owned()));
            Some(text.unwrap_or_else(|| "a panic without a text".to_owned()))
        }
        Err(_) => Some(format!("timed out after {TIMEOUT:?}")),
    };
    let _ = write!(label, " ({:.1} s)", start.elapsed().as_secs_f32());
    eprintln!("{label}: {}", if problem.is_some() { "FAILED" } else { "ok" });
    problem.map(|problem| format!("{label}: {problem}"))
}
