//! Gives this node's registration to the NameServers of the other region, which it does not know.

use std::sync::Arc;

use gateway_core::{Directory, RemoteDirectory};
use parking_lot::Mutex;
use proto::registry::{RegisterRequest, Role};
use proto::standby_rpc::registrations_server::Registrations;
use proto::standby_rpc::{FetchRequest, FetchResponse};
use tonic::{Request, Response, Status};

use super::registration::Registration;
use super::route_feed::RouteFeed;

pub(super) struct RegistrationService {
    registration: Registration,
    directory: Arc<RemoteDirectory>,
    /// It keeps the version of the topics current, so that a call need not read them all.
    feed: Mutex<RouteFeed>,
}

impl RegistrationService {
    pub(super) fn new(registration: Registration, directory: Arc<RemoteDirectory>) -> Self {
        Self { registration, directory, feed: Mutex::default() }
    }

    /// Adds all topics, unless the caller has them.
    fn add_topics(&self, report: &mut RegisterRequest, known_version: u64) {
        let view = self.registration.broker.view();
        let mut feed = self.feed.lock();
        feed.read(view);

        if known_version == 0 || known_version != feed.version {
            *feed = RouteFeed::default();
            report.topics = feed.read(view).0.to_wire();
            report.has_topics = true;
        }
        report.topics_version = feed.version;
    }
}

#[tonic::async_trait]
impl Registrations for RegistrationService {
    async fn fetch(
        &self,
        request: Request<FetchRequest>,
    ) -> Result<Response<FetchResponse>, Status> {
        let request = request.into_inner();
        let mut report = self.registration.report();
        let mut response = FetchResponse::default();

        if request.lists_groups {
            let names = self.directory.groups();
            let groups = names.iter().filter_map(|name| self.directory.group(name));
            response.groups = groups.map(|group| group.to_wire(0)).collect();
        } else if report.role() == Role::Leader {
            self.add_topics(&mut report, request.topics_version);
        }

        response.report = Some(report);
        response.set_standing(self.registration.broker.replica.regions().standing());
        Ok(Response::new(response))
    }
}
