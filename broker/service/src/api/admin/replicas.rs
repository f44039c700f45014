//! The service that returns this replica's digest and segment checksums, for comparison with other
//! replicas.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::Stream;
use proto::replicas::read_response::Part;
use proto::replicas::replicas_server::{Replicas, ReplicasServer};
use proto::replicas::{Digest, MarkRequest, MarkResponse, ReadRequest, ReadResponse, Segment};
use raft::LogIndex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::local::deadline;
use crate::machine::{Command, Mark, Outcome};
use crate::operations::Broker;
use crate::replica::unexpected;

/// Timeout for a replica to apply the log up to the mark.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Segment results buffered ahead of the client.
const CHANNEL_CAPACITY: usize = 4;

/// Serves comparisons of this node's replica.
#[derive(Debug, Clone)]
pub struct ReplicaService {
    broker: Arc<Broker>,
}

type Parts = mpsc::Sender<Result<ReadResponse, Status>>;

impl ReplicaService {
    /// Creates the service for `broker`.
    pub fn new(broker: Arc<Broker>) -> ReplicasServer<Self> {
        ReplicasServer::new(ReplicaService { broker })
    }

    async fn digest_at(&self, index: LogIndex) -> Result<String, Status> {
        let wait_until = Instant::now() + CATCH_UP_TIMEOUT;
        loop {
            // Read first: the mark may be applied right after the digest was not found.
            let applied = self.broker.replica.group.status().applied;
            if let Some(digest) = self.broker.view().digest_at(index) {
                return Ok(digest);
            }
            if applied >= Some(index) {
                let text = "this replica passed the mark without recording a digest";
                return Err(Status::not_found(text));
            }
            if Instant::now() >= wait_until {
                let applied = applied.map_or(0, |applied| applied.0);
                let text = format!("this replica has applied {applied} of {index}");
                return Err(Status::deadline_exceeded(text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_segments(&self, parts: &Parts) {
        for base in self.broker.replica.group.sealed_segments() {
            let read = self.broker.replica.group.read_segment(base).await;
            let segment = match read {
                Ok(None) => continue,
                Ok(Some(sum)) => Segment {
                    base: base.0,
                    last_index: sum.last.map_or(0, |last| last.index.0),
                    crc: sum.crc,
                    damage: String::new(),
                },
                Err(error) => {
                    Segment { base: base.0, last_index: 0, crc: 0, damage: error.to_string() }
                }
            };
            let part = ReadResponse { part: Some(Part::Segment(segment)) };
            if parts.send(Ok(part)).await.is_err() {
                return;
            }
        }
    }
}

#[tonic::async_trait]
impl Replicas for ReplicaService {
    async fn mark(&self, _: Request<MarkRequest>) -> Result<Response<MarkResponse>, Status> {
        let marked = self.broker.replica.propose(&Command::Mark(Mark), deadline()).await;
        match marked.map_err(|error| Status::unavailable(error.to_string()))? {
            Outcome::Marked { index } => Ok(Response::new(MarkResponse { index: index.0 })),
            other => unexpected(&other),
        }
    }

    type ReadStream = std::pin::Pin<Box<dyn Stream<Item = Result<ReadResponse, Status>> + Send>>;

    async fn read(
        &self,
        request: Request<ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let ReadRequest { index, digest_only } = request.into_inner();
        let digest = self.digest_at(LogIndex(index)).await?;
        let node_id = self.broker.replica.group.status().node_id.0;
        let (sender, parts) = mpsc::channel(CHANNEL_CAPACITY);
        let first = ReadResponse { part: Some(Part::Digest(Digest { node_id, digest })) };
        // The channel is new, so it has capacity.
        let _ = sender.try_send(Ok(first));
        if !digest_only {
            let this = self.clone();
            tokio::spawn(async move { this.read_segments(&sender).await });
        }
        Ok(Response::new(Box::pin(ReceiverStream::new(parts))))
    }
}
