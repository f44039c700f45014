//! Reports a server's readiness through `grpc.health.v1`.

use std::{convert::Infallible, future::pending, pin::pin, time::Duration};

use tokio::time::timeout;
use tonic_health::{ServingStatus, server::HealthReporter};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) type Readiness = Box<dyn Fn() -> bool + Send + Sync>;

/// Gives the server and each of its `services` the same status, until it is `closed`.
pub(super) async fn report(
    mut reporter: HealthReporter,
    mut services: Vec<&'static str>,
    is_ready: Readiness,
    closed: impl Future<Output = ()>,
) -> Infallible {
    services.push("");
    let mut closed = pin!(closed);
    let mut reported = None;
    let mut is_closed = false;
    loop {
        let is_serving = !is_closed && is_ready();
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        if reported.replace(status) != Some(status) {
            for service in &services {
                reporter.set_service_status(*service, status).await;
            }
        }
        if is_closed {
            break;
        }
        is_closed = timeout(POLL_INTERVAL, &mut closed).await.is_ok();
    }
    for service in &services {
        // Ends the `Watch` streams, which would delay the shutdown.
        reporter.clear_service_status(service).await;
        reporter.set_service_status(*service, ServingStatus::NotServing).await;
    }
    pending().await
}
