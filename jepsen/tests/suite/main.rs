//! Tests that the checkers detect anomalies, without false positives.

#![allow(clippy::tests_outside_test_module, reason = "this is an integration test")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]
#![allow(unreachable_pub, reason = "modules of one test binary")]

mod benign;
mod edit;
mod files;
mod mutations;
mod program;
mod sound;
mod world;
