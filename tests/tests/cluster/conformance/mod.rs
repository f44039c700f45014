//! The behaviour that official clients expect of a server with default settings. Each library runs
//! the same scenarios against one cluster. Java and Go run them in `large_clients.rs`.

mod scenarios;

use tests::official::LANGUAGES;

/// `MQTEST_SCENARIO` and `MQTEST_LANGUAGE` select a subset.
#[tokio::test(flavor = "multi_thread")]
async fn every_library_passes_the_scenarios() {
    scenarios::run(&LANGUAGES).await;
}
