//! The leader's end of a frame connection.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use proto::raft_rpc as rpc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tonic::Status;

use super::codec::{self, AppendReply, FrameReader, Opening, SMALL_FRAME_BYTES};
use crate::connections::{Connection, Purpose};
use crate::network::links::Link;
use crate::runtimes::run_on;

/// Fewer bytes are written sooner than another thread is woken.
const OFFLOAD_BYTES: usize = 64 << 10;

type Writer = WriteHalf<Box<dyn Connection>>;

pub(crate) struct FrameClient {
    reader: FrameReader<ReadHalf<Box<dyn Connection>>>,
    writer: Writer,
}

impl FrameClient {
    /// Connects and authenticates; the caller bounds the wait. `None` if the peer declines.
    pub(crate) async fn open(link: &Link, purpose: Purpose) -> io::Result<Option<FrameClient>> {
        let mut io = link.connect().await?;
        let signed = link.request(purpose.into(), ()).into_parts().0.into_headers();
        let metadata = signed
            .iter()
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())));
        let opening =
            Opening { metadata: metadata.collect(), progress: purpose == Purpose::Append };
        let echo = async {
            io.write_u8(purpose as u8).await?;
            codec::write(&mut io, &opening).await?;
            io.read_u8().await
        };
        if echo.await.ok() != Some(purpose as u8) {
            tracing::debug!(peer = %link.node, ?purpose, "the peer declines frames");
            return Ok(None);
        }
        let (reader, writer) = tokio::io::split(io);
        Ok(Some(FrameClient { reader: FrameReader::new(reader), writer }))
    }

    /// The term of the peer's stored vote. Takes the connection, so that the response to a
    /// cancelled probe cannot be mistaken for that of the next.
    pub(crate) async fn probe(mut self) -> io::Result<(u64, FrameClient)> {
        codec::write(&mut self.writer, &()).await?;
        let term = self.reader.read(SMALL_FRAME_BYTES).await?;
        Ok((term.ok_or(ErrorKind::UnexpectedEof)?, self))
    }

    /// Sends `requests` while the returned responses are polled, in the caller's task. `None` is a
    /// progress notice; after the first one, `ping` may be notified to ask for another. Large requests
    /// are written on `runtime`.
    pub(crate) fn append(
        self,
        mut requests: BoxStream<'static, rpc::AppendRequest>,
        ping: Arc<Notify>,
        runtime: Option<Handle>,
    ) -> BoxStream<'static, Result<Option<rpc::AppendResponse>, Status>> {
        let FrameClient { reader, mut writer } = self;
        let sending = async move {
            loop {
                let request = tokio::select! {
                    biased;
                    request = requests.next() => request,
                    () = ping.notified() => Some(rpc::AppendRequest::default()),
                };
                let Some(request) = request else { break };
                let bytes: usize = request.records.iter().map(|record| record.body.len()).sum();
                let written;
                (writer, written) = match runtime.as_ref().filter(|_| bytes >= OFFLOAD_BYTES) {
                    None => write_append(writer, request).await,
                    Some(runtime) => {
                        let writing = write_append(writer, request).map(Ok);
                        // The node stops.
                        let Ok(returned) = run_on(runtime, writing).await else { return };
                        returned
                    }
                };
                if written.is_err() {
                    break;
                }
            }
            // A failure also ends the responses, whose last one may give the reason.
            let _ = writer.shutdown().await;
            std::future::pending::<()>().await;
        };
        let replies = reader.into_stream(SMALL_FRAME_BYTES);
        replies.map(|reply| reply.and_then(AppendReply::into_result)).take_until(sending).boxed()
    }
}

/// Owns the writer meanwhile, so that it can run in another task.
async fn write_append(mut writer: Writer, request: rpc::AppendRequest) -> (Writer, io::Result<()>) {
    let written = codec::write_append(&mut writer, request).await;
    (writer, written)
}
