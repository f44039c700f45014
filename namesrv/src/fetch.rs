//! Asks the brokers of the other region for what no replica reports here. The rules are in
//! `registry/regions.rs`. In a cluster without standbys, it makes no call.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{join, join_all};
use gateway_core::RegistrationFetcher;
use proto::standby_rpc::{FetchRequest, FetchResponse, Standing};
use tokio::time::sleep;
use tracing::debug;

use crate::{
    registry::{Registry, Target},
    state::State,
};

const INTERVAL: Duration = Duration::from_secs(1);
/// After a round without calls. A NameServer that has just started must complete its routes soon.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// This many brokers of a cluster are asked for their lists in each round, since one may be down.
const LIST_SOURCES: usize = 2;

pub(crate) struct FetchTask {
    pub(crate) state: Arc<State>,
    pub(crate) fetcher: RegistrationFetcher,
}

impl FetchTask {
    /// Runs until dropped.
    pub(crate) async fn run(self) {
        join(self.poll_lists(), self.poll_registrations()).await;
    }

    async fn poll_lists(&self) {
        for round in 0..usize::MAX {
            let mut calls = Vec::new();
            for mut addresses in self.state.read(Registry::list_sources) {
                let first = round % addresses.len();
                addresses.rotate_left(first);
                for address in addresses.into_iter().take(LIST_SOURCES) {
                    calls.push(self.fetch_list(address));
                }
            }
            run_round(calls).await;
        }
    }

    async fn poll_registrations(&self) {
        loop {
            let targets = self.state.read(|registry| registry.fetch_targets(Instant::now()));
            let calls: Vec<_> =
                targets.into_iter().map(|target| self.fetch_registration(target)).collect();
            run_round(calls).await;
        }
    }

    async fn fetch_list(&self, address: String) {
        let request = FetchRequest { lists_groups: true, ..Default::default() };
        let Some(response) = self.call(&address, request).await else { return };

        let source = response.report.unwrap_or_default();
        let groups = response.groups;
        self.state.change(|registry| registry.record_list(Instant::now(), &source, &groups));
    }

    async fn fetch_registration(&self, target: Target) {
        let request = FetchRequest { topics_version: target.topics_version, ..Default::default() };
        let Some(response) = self.call(&target.address, request).await else { return };

        let is_active = response.standing() == Standing::Active;
        let report = response.report.unwrap_or_default();
        if is_active && report.broker_name == target.broker_name.as_str() {
            self.state.register_fetched(&report);
        }
    }

    async fn call(&self, address: &str, request: FetchRequest) -> Option<FetchResponse> {
        let result = self.fetcher.fetch(address, request).await;
        result.inspect_err(|status| debug!(%address, %status, "failed to ask a broker")).ok()
    }
}

async fn run_round(calls: Vec<impl Future<Output = ()>>) {
    let interval = if calls.is_empty() { IDLE_INTERVAL } else { INTERVAL };
    join(join_all(calls), sleep(interval)).await;
}
