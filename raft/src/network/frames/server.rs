//! The follower's end of frame connections.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::ErrorChain;
use proto::raft_rpc as rpc;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Request;
use tonic::metadata::AsciiMetadataKey;

use super::codec::{self, AppendReply, FrameReader, Opening, SMALL_FRAME_BYTES};
use crate::NodeId;
use crate::connections::{Connection, Diverted, OPENING_TIMEOUT, Peer, Purpose};
use crate::network::MESSAGE_BYTES_MAX;
use crate::network::server::{Server, stopped};

type Reader = FrameReader<ReadHalf<Box<dyn Connection>>>;
type Writer = WriteHalf<Box<dyn Connection>>;

struct FrameServer {
    server: Server,
    /// Dropping a sender closes its connection. A peer's new connection replaces its last one, so
    /// half-open connections do not accumulate.
    open: Mutex<BTreeMap<(NodeId, Purpose), oneshot::Sender<Infallible>>>,
}

/// Serves `incoming` until the node stops.
pub(crate) async fn run(server: Server, mut incoming: mpsc::UnboundedReceiver<Diverted>) {
    let stop = stopped(server.stop.clone());
    let frames = Arc::new(FrameServer { server, open: Mutex::default() });
    let mut connections = JoinSet::new();
    let mut incoming =
        std::pin::pin!(stream::poll_fn(|cx| incoming.poll_recv(cx)).take_until(stop));
    while let Some(Diverted { io, peer, purpose, runtime }) = incoming.next().await {
        while connections.try_join_next().is_some() {}
        let frames = frames.clone();
        let serving = async move {
            if let Err(error) = frames.serve(io, peer, purpose).await {
                tracing::debug!(error = %ErrorChain(&error), peer = ?peer.address, ?purpose, "frame connection closed");
            }
        };
        connections.spawn_on(serving, &runtime);
    }
}

impl FrameServer {
    async fn serve(&self, io: Box<dyn Connection>, peer: Peer, purpose: Purpose) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(io);
        let mut reader = FrameReader::new(reader);
        let opening = timeout(OPENING_TIMEOUT, reader.read(SMALL_FRAME_BYTES)).await??;
        let opening: Opening = opening.ok_or(ErrorKind::UnexpectedEof)?;
        let progress = Arc::new(Notify::new());
        if opening.progress {
            reader.report_progress(progress.clone());
        }
        let caller = self.admit(opening, peer, purpose).await?;
        let (current, replaced) = oneshot::channel();
        self.open.lock().insert((caller, purpose), current);
        let serving = async {
            writer.write_u8(purpose as u8).await?;
            writer.flush().await?;
            match purpose {
                Purpose::Append => self.appends(caller, reader, &mut writer, &progress).await?,
                Purpose::Probe => self.probes(reader, &mut writer).await?,
            }
            writer.shutdown().await
        };
        tokio::select! {
            biased;
            _ = replaced => Ok(()),
            served = serving => served,
        }
    }

    async fn admit(&self, opening: Opening, peer: Peer, purpose: Purpose) -> io::Result<NodeId> {
        let mut request = Request::new(());
        request.extensions_mut().insert(peer);
        for (name, value) in opening.metadata {
            let name: AsciiMetadataKey = name.parse().map_err(io::Error::other)?;
            request.metadata_mut().insert(name, value.parse().map_err(io::Error::other)?);
        }
        self.server.admit(&request, purpose.into()).await.map_err(io::Error::other)
    }

    async fn appends(
        &self,
        caller: NodeId,
        reader: Reader,
        writer: &mut Writer,
        progress: &Notify,
    ) -> io::Result<()> {
        let requests = reader.into_stream::<rpc::AppendRequest>(MESSAGE_BYTES_MAX);
        // A ping is an empty frame, and gets only the progress notice.
        let requests =
            requests.try_filter(|request| ready(*request != rpc::AppendRequest::default()));
        let responses = self.server.append_stream(caller, requests.boxed());
        let mut responses = responses.unwrap_or_else(|status| stream::iter([Err(status)]).boxed());
        loop {
            let reply = tokio::select! {
                biased;
                response = responses.next() => match response {
                    Some(response) => AppendReply::new(response),
                    None => return Ok(()),
                },
                () = progress.notified() => AppendReply::default(),
            };
            codec::write(writer, &reply).await?;
        }
    }

    /// Responds with the term of the stored vote. A vote that is still being synced has not been
    /// granted to anyone, so there is no need to wait for the disk or for openraft.
    async fn probes(&self, mut reader: Reader, writer: &mut Writer) -> io::Result<()> {
        while let Some(()) = reader.read(SMALL_FRAME_BYTES).await? {
            let vote = self.server.consensus.get().and_then(|consensus| consensus.log.vote());
            codec::write(writer, &vote.map_or(0, |vote| vote.leader_id().term)).await?;
        }
        Ok(())
    }
}
