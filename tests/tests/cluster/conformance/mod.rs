//! The behaviour that every official client may expect of a server with default settings: the same
//! scenarios through each library, all against one cluster. Java and Go run them in
//! `large_clients.rs`.

mod scenarios;

use tests::official::LANGUAGES;

/// `MQTEST_SCENARIO` and `MQTEST_LANGUAGE` choose some of them.
#[tokio::test(flavor = "multi_thread")]
async fn every_library_finds_what_it_expects() {
    scenarios::run(&LANGUAGES).await;
}
