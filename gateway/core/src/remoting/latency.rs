//! `rocketmq_rpc_latency_milliseconds`, with the labels that RocketMQ gives it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, histogram::Histogram},
    registry::Registry,
};

use crate::status::remoting::{name_of, of_grpc};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    protocol_type: &'static str,
    request_code: &'static str,
    response_code: &'static str,
    is_long_polling: bool,
    result: &'static str,
}

/// The time from a request to its response, by request and response code.
#[derive(Debug)]
pub struct RequestLatencies(Family<Labels, Histogram>);

/// A remoting request whose response is ready.
#[derive(Debug)]
pub struct Completed {
    /// The request code, as RocketMQ's metrics name it.
    pub request: &'static str,
    pub response_code: i32,
    pub received: Instant,
    pub has_waited: bool,
    pub is_one_way: bool,
}

fn buckets() -> Histogram {
    Histogram::new([1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1000.0, 2000.0, 3000.0])
}

impl RequestLatencies {
    /// Adds the metric to a registry whose prefix is `rocketmq`.
    pub fn register(registry: &mut Registry) -> Arc<Self> {
        let family: Family<Labels, Histogram> = Family::new_with_constructor(buckets);
        registry.register("rpc_latency_milliseconds", "Request latency", family.clone());
        Arc::new(Self(family))
    }

    /// Records a gRPC call, as the request that RocketMQ's proxy would make for it.
    pub fn record_grpc(&self, request_code: &'static str, status: i32, took: Duration) {
        let labels = Labels {
            protocol_type: "grpc",
            request_code,
            response_code: name_of(of_grpc(status)),
            is_long_polling: matches!(request_code, "pop_message" | "pull_message"),
            result: "success",
        };
        self.record(&labels, took);
    }

    /// Records a request of a classic client.
    pub fn record_remoting(&self, completed: &Completed) {
        let labels = Labels {
            protocol_type: "remoting",
            request_code: completed.request,
            response_code: name_of(completed.response_code),
            is_long_polling: completed.has_waited,
            result: if completed.is_one_way { "oneway" } else { "success" },
        };
        self.record(&labels, completed.received.elapsed());
    }

    fn record(&self, labels: &Labels, took: Duration) {
        self.0.get_or_create(labels).observe(took.as_secs_f64() * 1000.0);
    }
}
