//! Tests that the checkers detect anomalies, without false positives.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]
#![allow(clippy::unwrap_used, reason = "a test may stop")]
#![allow(unreachable_pub, reason = "the modules of one test program")]

mod benign;
mod edit;
mod files;
mod mutations;
mod program;
mod simulation;
mod sound;
mod world;
