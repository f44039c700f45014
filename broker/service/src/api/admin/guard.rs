//! Requires the operator's HMAC token, if `admin.secret_file` is set, for calls that change shared
//! state or copy all data.
//!
//! The layer wraps all services, so no call bypasses it, including calls that come from another
//! node or claim to.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use proto::ErrorChain;
use proto::operator::{OperatorSecret, TOKEN_HEADER};
use tonic::{Status, body::Body};
use tower::{Layer, Service};
use tracing::warn;

/// The layer that checks the token. Admits every call if no secret is set.
#[derive(Debug, Clone)]
pub struct Guard {
    secret: Option<Arc<OperatorSecret>>,
}

impl Guard {
    /// Requires a token made with this secret.
    pub fn new(secret: Option<OperatorSecret>) -> Self {
        Guard { secret: secret.map(Arc::new) }
    }

    /// # Errors
    /// UNAUTHENTICATED if the call requires an operator and has no valid token.
    fn admit(&self, request: &http::Request<Body>) -> Result<(), Status> {
        let Some(secret) = &self.secret else { return Ok(()) };
        let path = request.uri().path();
        if !gateway_core::is_administrative_change(path) {
            return Ok(());
        }
        let token =
            request.headers().get(TOKEN_HEADER).map(|token| token.to_str().unwrap_or_default());
        secret.check_now(token).map_err(|error| {
            warn!(path, error = %ErrorChain(&error), "request rejected");
            Status::unauthenticated(error.to_string())
        })
    }
}

impl<S> Layer<S> for Guard {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { inner, guard: self.clone() }
    }
}

/// A service behind a [`Guard`].
#[derive(Debug, Clone)]
pub struct Guarded<S> {
    inner: S,
    guard: Guard,
}

impl<S> Service<http::Request<Body>> for Guarded<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<Ready<Result<S::Response, S::Error>>, S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.guard.admit(&request) {
            Ok(()) => Either::Right(self.inner.call(request)),
            Err(status) => Either::Left(ready(Ok(status.into_http()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    /// The calls that the release guards.
    const GUARDED: [&str; 17] = [
        "/raftmq.admin.v1.Admin/ApplyOperation",
        "/raftmq.admin.v1.Admin/SkipTierObject",
        "/raftmq.admin.v1.Admin/AdoptTierObjects",
        "/raftmq.admin.v1.Admin/PutGroupOptions",
        "/raftmq.admin.v1.Admin/UpdateTopic",
        "/raftmq.admin.v1.Admin/AlterSpec",
        "/raftmq.admin.v1.Admin/PutTopic",
        "/raftmq.admin.v1.Admin/Change",
        "/raftmq.admin.v1.Admin/TransferLeader",
        "/raftmq.admin.v1.Admin/ResolveTransaction",
        "/raftmq.admin.v1.Admin/ChangeMembership",
        "/raftmq.admin.v1.Admin/Drain",
        "/raftmq.admin.v1.Admin/MakeSnapshot",
        "/raftmq.backup.v1.Backup/Mark",
        "/raftmq.backup.v1.Backup/Take",
        "/apache.rocketmq.v2.Admin/ChangeLogLevel",
        "/apache.rocketmq.v2.Admin/ResetGroupOffset",
    ];

    /// Calls of these services that need no token: they only read, or do what any client can.
    const OPEN: [&str; 46] = [
        "PlanOperation",
        "QueryTraces",
        "ListSubscriptions",
        "ListSubscription",
        "DescribeSubscription",
        "ListHandovers",
        "ListSpecs",
        "ScanMessages",
        "ImportMessages",
        "ReadPending",
        "SearchTier",
        "DescribeReplicas",
        "TierStatus",
        "VerifyTier",
        "PreviewRetention",
        "PreviewDeletion",
        "ListStats",
        "TrackRetries",
        "GetTraffic",
        "DescribeClients",
        "ListGroupOptions",
        "AddSubscriptions",
        "ListQueueConfigs",
        "ListPending",
        "ListTopics",
        "DescribeTopic",
        "ListGroups",
        "GroupProgress",
        "ListConnections",
        "ClusterStatus",
        "Digest",
        "ListQuotas",
        "ListTransactions",
        "ListTimers",
        "QueryMessages",
        "TrackMessage",
        "RaftStatus",
        "BrokerStats",
        "GetConfig",
        "ListInFlight",
        "ListAttributes",
        "ListLiteTopics",
        "DescribeTopicStatus",
        "DescribeGroupAccumulation",
        "ListConsumerConnection",
        "QueryMessage",
    ];

    fn paths() -> Vec<String> {
        let set = prost_types::FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET);
        let files = set.expect("our own descriptors").file;
        let services = files.iter().flat_map(|file| {
            file.service.iter().map(|service| (file.package().to_owned(), service))
        });
        let guarded = ["raftmq.admin.v1", "raftmq.backup.v1"];
        services
            .filter(|(package, service)| {
                guarded.contains(&package.as_str())
                    || (package == "apache.rocketmq.v2" && service.name() == "Admin")
            })
            .flat_map(|(package, service)| {
                service
                    .method
                    .iter()
                    .map(move |method| format!("/{package}.{}/{}", service.name(), method.name()))
            })
            .collect()
    }

    #[test]
    fn every_administrative_call_is_guarded_or_open_by_decision() {
        let paths = paths();
        for guarded in GUARDED {
            assert!(paths.iter().any(|path| path == guarded), "there is no {guarded}");
        }
        for path in paths {
            let method = path.rsplit('/').next().expect("a method");
            let guarded = GUARDED.contains(&path.as_str());
            assert!(guarded != OPEN.contains(&method), "{path}");
            assert_eq!(gateway_core::is_administrative_change(&path), guarded, "{path}");
        }
    }

    #[test]
    fn without_a_secret_everything_passes_and_with_one_only_who_knows_it() {
        let secret = OperatorSecret::new("sixteen bytes or more").expect("long enough");
        let request = |path: &str, token: Option<&str>| {
            let mut request = http::Request::builder().uri(path);
            if let Some(token) = token {
                request = request.header(TOKEN_HEADER, token);
            }
            request.body(Body::empty()).expect("a request")
        };
        let token = secret.token(proto::clock::wall_now());
        let guard = Guard::new(Some(secret));
        for path in GUARDED {
            assert!(Guard::new(None).admit(&request(path, None)).is_ok());
            assert!(guard.admit(&request(path, Some(&token))).is_ok());
            for bad in [None, Some("1.00"), Some("")] {
                let refused = guard.admit(&request(path, bad)).expect_err("no proof");
                assert_eq!(refused.code(), tonic::Code::Unauthenticated);
            }
        }
        let open = request("/apache.rocketmq.v2.MessagingService/SendMessage", None);
        assert!(guard.admit(&open).is_ok());
    }
}
