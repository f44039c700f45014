//! The SDK against a scripted server.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]

mod access;
mod cast;
mod consumer;
mod producer;
mod pull;
