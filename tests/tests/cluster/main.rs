//! The cluster tests: real processes, real clients and injected faults.
//!
//! They are one binary, because separate ones would each be linked with everything again.

#![allow(clippy::print_stderr, reason = "tests print their measurements")]
#![allow(clippy::print_stdout, reason = "tests print their measurements")]
#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]

mod acknowledged;
mod administration;
mod aging;
mod agreed_limits;
mod architecture;
mod audit;
mod backup;
mod bad_input;
mod calls;
mod conformance;
mod continuous_backup;
mod delayed;
mod deletions;
mod delivery;
mod deploy;
mod disk_errors;
mod disk_full;
mod exchange;
mod extremes;
mod filling_disks;
mod first_dead_letter;
mod fixture;
mod flipped_bits;
mod follower_reads;
mod growth;
mod interrupted_responses;
mod kill_points;
mod listeners;
mod lite;
mod log_gaps;
mod manual;
mod membership;
mod mqadmin;
mod nameservers;
mod official_clients;
mod operational_events;
mod operations;
mod operators;
mod ordered;
mod ordered_clients;
mod partitions;
mod pressure;
mod pull;
mod queues;
mod random_faults;
mod remoting;
mod retention;
mod retries;
mod rocketmq_admin;
mod scaling;
mod sdk;
mod sdk_examples;
mod sdk_features;
mod security;
mod sessions;
mod several_groups;
mod shipped;
mod short_polls;
mod snapshots;
mod standby;
mod startup;
mod telemetry;
mod tiered;
mod traces;
mod transactions;
mod unread;
mod upgrade;
mod zones;
