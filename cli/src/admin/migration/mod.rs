//! moveTopic: moves topics between a running RocketMQ cluster and this one. The reasons for its
//! steps are in docs/decisions/0024-joining-a-rocketmq-cluster.md and
//! 0033-a-move-needs-evidence.md.

mod check;
mod command;
mod drain;
mod fixed_queues;
mod hold;
mod import;
mod plan;
mod queues;
mod raftmq;
mod readers;
mod report;
mod rocketmq;
mod routes;
mod run;
mod stages;
mod status;
mod topic;
mod traces;

pub(super) use command::MoveTopic;
