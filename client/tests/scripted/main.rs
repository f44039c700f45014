//! The SDK against a scripted server.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]

mod access;
mod consumer;
mod mocks;
mod producer;
mod pull;
