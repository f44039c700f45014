//! moveTopic: moves topics between a running RocketMQ cluster and this one. The reasons for its
//! steps are in docs/decisions/0024-joining-a-rocketmq-cluster.md.

mod check;
mod command;
mod drain;
mod import;
mod raftmq;
mod report;
mod rocketmq;
mod routes;
mod run;
mod stages;
mod topic;

pub(super) use command::MoveTopic;
