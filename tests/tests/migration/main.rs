//! Moves from running RocketMQ clusters. Each test has a network namespace with only loopback.

mod apache;
mod commands;
mod evidence;
mod fixed_queues;
mod holds;
mod load;
mod proxy;
mod requests;
mod site;
mod under_load;
