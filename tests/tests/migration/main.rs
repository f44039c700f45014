//! Moves from running RocketMQ clusters. Each test has a network namespace with only loopback.

mod apache;
mod commands;
mod load;
mod site;
mod under_load;
