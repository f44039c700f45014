//! `raftmq.users.v1.UserRecords`: this group's users, secret keys included, for other nodes.

use std::{collections::HashMap, sync::Arc};

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use gateway_core::listener::ConnectionInfo;
use proto::limits::GRPC_BYTES;
use proto::users::user_records_server::{UserRecords, UserRecordsServer};
use proto::users::{ReadRequest, Record, Records, WatchRequest, WriteRequest, WriteResponse};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::sessions::refuse;
use crate::api::admin::local::{deadline, to_wire_error};
use crate::machine::Rejection;
use crate::operations::Broker;
use crate::replica::Error;

#[derive(Debug)]
pub struct UserRecordService(Arc<Broker>);

impl UserRecordService {
    pub fn server(broker: Arc<Broker>) -> UserRecordsServer<Self> {
        UserRecordsServer::new(Self(broker)).max_decoding_message_size(GRPC_BYTES)
    }
}

/// Checked in every auth mode, because some modes let any caller pose as a node.
fn from_node<T>(request: Request<T>) -> Result<T, Status> {
    match request.extensions().get::<ConnectionInfo>() {
        Some(arrival) if arrival.node => Ok(request.into_inner()),
        _ => Err(Status::unauthenticated(
            "users are only for nodes with the same auth.secret_file and an auth.mode other than off",
        )),
    }
}

#[tonic::async_trait]
impl UserRecords for UserRecordService {
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<Records>, Status> {
        let ReadRequest { name } = from_node(request)?;
        let all = self.0.users.read_users(deadline()).await.map_err(|error| refuse(&error))?;
        let wanted = all.into_iter().filter(|record| name.is_empty() || record.name == name);
        Ok(Response::new(Records { records: wanted.map(Arc::unwrap_or_clone).collect() }))
    }

    async fn write(
        &self,
        request: Request<WriteRequest>,
    ) -> Result<Response<WriteResponse>, Status> {
        let WriteRequest { record, base_version } = from_node(request)?;
        let written =
            self.0.users.put_user(record.unwrap_or_default(), base_version, deadline()).await;
        Ok(Response::new(match written {
            Ok(()) => WriteResponse::default(),
            Err(Error::Rejected(Rejection::StaleVersion { .. })) => {
                WriteResponse { error: None, conflict: true }
            }
            Err(error) => WriteResponse { error: Some(to_wire_error(&error)?), conflict: false },
        }))
    }

    type WatchStream = BoxStream<'static, Result<Records, Status>>;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        from_node(request)?;
        let broker = Arc::clone(&self.0);
        let changed = self.0.view().users_changed();
        let all = if broker.replica.is_active() {
            // A leader that was deposed must not replace newer records with its own.
            broker.users.read_users(deadline()).await.map_err(|error| refuse(&error))?
        } else if broker.replica.regions().view().leader_id == 0 {
            // The NameServers of this region have no other source.
            broker.view().users()
        } else {
            return Err(refuse(&broker.replica.not_leader()));
        };
        let mut watcher = Watcher { broker, changed, sent: HashMap::new() };
        let first = stream::iter([Ok(watcher.unsent(&all))]);
        Ok(Response::new(first.chain(stream::unfold(watcher, Watcher::next)).boxed()))
    }
}

struct Watcher {
    broker: Arc<Broker>,
    changed: watch::Receiver<u64>,
    /// The version of each record that the other node has.
    sent: HashMap<String, u64>,
}

impl Watcher {
    async fn next(mut self) -> Option<(Result<Records, Status>, Self)> {
        let mut role = self.broker.role();
        let mut stopping = self.broker.replica.stopping();
        tokio::select! {
            biased;
            Ok(()) = self.changed.changed() => {}
            _ = role.wait_for(|role| !role.is_leader()) => return None,
            _ = stopping.wait_for(|stopping| *stopping) => return None,
        }
        let all = self.broker.view().users();
        Some((Ok(self.unsent(&all)), self))
    }

    fn unsent(&mut self, all: &[Arc<Record>]) -> Records {
        let new = all.iter().filter(|record| self.sent.get(&record.name) != Some(&record.version));
        let records: Vec<Record> = new.map(|record| Record::clone(record)).collect();
        self.sent.extend(records.iter().map(|record| (record.name.clone(), record.version)));
        Records { records }
    }
}
