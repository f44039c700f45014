//! Serves the classic pulls of this node's own clients.

use std::{net::SocketAddr, sync::Arc, task::Waker, time::Instant};

use gateway_core::local::pull::{ClassicPull, LocalPull, PullStep};
use proto::classic::Response;

use super::status;
use crate::monitoring::{REMOTING, Rpc};
use crate::operations::pull::{ClassicPullState, Step, without_records};
use crate::operations::{Broker, Format};
use crate::replica::{Error, PullWaiter};

pub(super) struct BrokerPull {
    broker: Arc<Broker>,
    state: ClassicPullState,
    start: Instant,
    waiter: Option<PullWaiter>,
}

/// A waiting pull takes about 1 KiB, with its names and the gateway's part.
const _: () = assert!(size_of::<BrokerPull>() <= 352);

impl BrokerPull {
    pub(super) fn new(broker: Arc<Broker>, state: ClassicPullState) -> Self {
        Self { broker, state, start: Instant::now(), waiter: None }
    }
}

#[tonic::async_trait]
impl LocalPull for BrokerPull {
    async fn advance(&mut self, request: &ClassicPull, store_host: SocketAddr) -> PullStep {
        self.waiter = None;
        let format = Format::Records { store_host };
        let (mut pulled, status) =
            match self.broker.pull.advance_classic_pull(request, &mut self.state, format).await {
                Ok(Step::Wait(waiter)) => {
                    self.waiter = Some(waiter);
                    return PullStep::Waiting;
                }
                Ok(Step::Done(pulled)) => (pulled, status::ok()),
                Err(_) if self.state.began_at_leader() != self.broker.replica.is_leader() => {
                    return PullStep::Restart;
                }
                Err(failure) => match status::for_client(&failure) {
                    // The leader may have an intact copy of what a follower cannot read.
                    Ok(status) if self.state.began_at_leader() || is_overload(&failure) => {
                        (without_records(Response::default()), status)
                    }
                    Ok(_) | Err(_) => return PullStep::Forward,
                },
            };
        let metrics = &self.broker.replica.metrics;
        let took = self.start.elapsed();
        if self.state.began_at_leader() {
            metrics.call_completed(REMOTING, Rpc::Pull, status.code, took);
        } else {
            metrics.count_call(REMOTING, Rpc::Pull, status.code, took);
        }
        pulled.response.status = Some(status);
        PullStep::Done(pulled)
    }

    fn wake_on_change(&mut self, waker: Waker) {
        if self.waiter.as_mut().is_none_or(|waiter| waiter.poll_woken(&waker).is_ready()) {
            waker.wake();
        }
    }
}

fn is_overload(failure: &Error) -> bool {
    matches!(failure, Error::Overloaded(_))
}
