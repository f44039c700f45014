//! Tests of the gateway between real clients and scripted leaders.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]

mod acknowledgements;
mod administration;
mod clients;
mod forwarding;
mod in_process;
mod listener;
mod mocks;
mod routes;
mod services;
mod several_groups;
