//! A frame is a big-endian `u32` length and a Protobuf message.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::{Stream, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::raft_rpc as rpc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Status;

/// The limit of every frame but an append request.
pub(super) const SMALL_FRAME_BYTES: usize = 16 << 10;
/// The size of a read buffer, unless one frame needs more.
const BUFFER_BYTES: usize = 128 << 10;
/// Shorter frames are copied out of the read buffer. The log caches their bodies, and on a quiet
/// connection each would keep a whole buffer alive.
const SHARED_FRAME_BYTES: usize = BUFFER_BYTES / 2;
/// Minimum time between two progress notices.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const LENGTH_BYTES: usize = 4;
/// The field numbers of `AppendRequest.records` and `LogRecord.body`.
const RECORDS_FIELD: u32 = 4;
const BODY_FIELD: u32 = 6;

/// The first frame: the signed metadata that a gRPC call would carry.
#[derive(Message)]
pub(super) struct Opening {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(super) metadata: BTreeMap<String, String>,
    /// The leader accepts progress notices.
    #[prost(bool, tag = "2")]
    pub(super) progress: bool,
}

/// The response to an append, or the gRPC status that ends the connection. An empty one is a
/// progress notice: bytes have arrived.
#[derive(Message)]
pub(super) struct AppendReply {
    #[prost(message, optional, tag = "1")]
    response: Option<rpc::AppendResponse>,
    #[prost(int32, tag = "2")]
    code: i32,
    #[prost(string, tag = "3")]
    error: String,
}

impl AppendReply {
    pub(super) fn new(result: Result<rpc::AppendResponse, Status>) -> AppendReply {
        match result {
            Ok(response) => AppendReply { response: Some(response), ..AppendReply::default() },
            Err(status) => AppendReply {
                response: None,
                code: status.code().into(),
                error: status.message().to_owned(),
            },
        }
    }

    /// `None` for a progress notice.
    pub(super) fn into_result(self) -> Result<Option<rpc::AppendResponse>, Status> {
        match self.code {
            0 => Ok(self.response),
            code => Err(Status::new(code.into(), self.error)),
        }
    }
}

/// Reads frames. The `bytes` fields of a long message share the read buffer.
pub(super) struct FrameReader<R> {
    io: R,
    buffer: BytesMut,
    /// Notified when bytes arrive, but not before this time.
    progress: Option<(Arc<Notify>, Instant)>,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(io: R) -> Self {
        FrameReader { io, buffer: BytesMut::new(), progress: None }
    }

    pub(super) fn report_progress(&mut self, to: Arc<Notify>) {
        self.progress = Some((to, Instant::now()));
    }

    /// The next message, of at most `limit` bytes; `None` if the stream ends between frames.
    pub(super) async fn read<M: Message + Default>(
        &mut self,
        limit: usize,
    ) -> io::Result<Option<M>> {
        loop {
            let length =
                self.buffer.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes) as usize);
            if length > limit {
                let text = format!("a frame of {length} bytes exceeds the limit of {limit}");
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
            let missing = (LENGTH_BYTES + length).saturating_sub(self.buffer.len());
            if missing == 0 {
                self.buffer.advance(LENGTH_BYTES);
                return Ok(Some(M::decode(self.take_frame(length))?));
            }
            if self.buffer.capacity() - self.buffer.len() < missing {
                // With room for the next length, a large frame that follows is not moved.
                self.buffer.reserve((missing + LENGTH_BYTES).max(BUFFER_BYTES.min(limit)));
            }
            match self.io.read_buf(&mut self.buffer).await? {
                0 if self.buffer.is_empty() => return Ok(None),
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                _ => {}
            }
            if let Some((progress, due)) = &mut self.progress
                && *due <= Instant::now()
            {
                *due = Instant::now() + PROGRESS_INTERVAL;
                progress.notify_one();
            }
        }
    }

    fn take_frame(&mut self, length: usize) -> Bytes {
        let frame = self.buffer.split_to(length);
        if length < SHARED_FRAME_BYTES { Bytes::copy_from_slice(&frame) } else { frame.freeze() }
    }

    pub(super) fn into_stream<M: Message + Default>(
        self,
        limit: usize,
    ) -> impl Stream<Item = Result<M, Status>> {
        stream::try_unfold(self, move |mut reader| async move {
            let message =
                reader.read(limit).await.map_err(|error| Status::unavailable(error.to_string()))?;
            Ok(message.map(|message| (message, reader)))
        })
    }
}

pub(super) async fn write(
    io: &mut (impl AsyncWrite + Unpin),
    message: &impl Message,
) -> io::Result<()> {
    write_parts(io, &[message.encode_to_vec().into()]).await
}

/// Like [`write`], without copying the bodies.
pub(super) async fn write_append(
    io: &mut (impl AsyncWrite + Unpin),
    mut request: rpc::AppendRequest,
) -> io::Result<()> {
    let records = std::mem::take(&mut request.records);
    let mut parts = Vec::with_capacity(1 + 2 * records.len());
    parts.push(request.encode_to_vec().into());
    for mut record in records {
        let mut head = Vec::new();
        encode_key(RECORDS_FIELD, WireType::LengthDelimited, &mut head);
        encode_varint(record.encoded_len() as u64, &mut head);
        let body = std::mem::take(&mut record.body);
        record.encode(&mut head)?;
        if !body.is_empty() {
            encode_key(BODY_FIELD, WireType::LengthDelimited, &mut head);
            encode_varint(body.len() as u64, &mut head);
        }
        parts.extend([head.into(), body]);
    }
    write_parts(io, &parts).await
}

async fn write_parts(io: &mut (impl AsyncWrite + Unpin), parts: &[Bytes]) -> io::Result<()> {
    let length: usize = parts.iter().map(Bytes::len).sum();
    let prefix = u32::try_from(length).map_err(io::Error::other)?.to_be_bytes();
    let mut written = 0;
    while written < LENGTH_BYTES + length {
        let write = poll_fn(|context| {
            let mut slices = vec![IoSlice::new(&prefix)];
            slices.extend(parts.iter().map(|part| IoSlice::new(part)));
            let mut rest = &mut slices[..];
            IoSlice::advance_slices(&mut rest, written);
            Pin::new(&mut *io).poll_write_vectored(context, rest)
        });
        match write.await? {
            0 => return Err(ErrorKind::WriteZero.into()),
            more => written += more,
        }
    }
    io.flush().await
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;

    use super::*;

    fn append(bodies: &[usize]) -> rpc::AppendRequest {
        let record = |len: &usize| rpc::LogRecord {
            index: 5,
            body: vec![7; *len].into(),
            ..Default::default()
        };
        rpc::AppendRequest {
            records: bodies.iter().map(record).collect(),
            boot_id: 9,
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn frames_have_these_bytes() {
        let mut bytes = Vec::new();
        write(
            &mut bytes,
            &Opening { metadata: [("k".into(), "v".into())].into(), progress: false },
        )
        .await
        .unwrap();
        write_append(&mut bytes, append(&[2])).await.unwrap();
        write(&mut bytes, &AppendReply::new(Ok(rpc::AppendResponse::default()))).await.unwrap();
        write(&mut bytes, &AppendReply::new(Err(Status::resource_exhausted("x")))).await.unwrap();
        write(&mut bytes, &()).await.unwrap();
        write(&mut bytes, &7_u64).await.unwrap();
        write(&mut bytes, &Opening { progress: true, ..Opening::default() }).await.unwrap();
        write(&mut bytes, &AppendReply::default()).await.unwrap();
        let golden = [
            "000000080a060a016b120176",
            "0000000a28092206100532020707",
            "000000020a00",
            "0000000510081a0178",
            "00000000",
            "000000020807",
            "000000021001",
            "00000000",
        ];
        assert_eq!(hex::encode(bytes), golden.concat());
    }

    #[tokio::test]
    async fn appends_survive_partial_writes_and_reads() {
        let sent =
            [append(&[]), append(&[0, 200, 0]), append(&[BUFFER_BYTES + 1, 1]), append(&[1])];
        for pipe in [3, 1000, 1 << 20] {
            let (mut near, far) = tokio::io::duplex(pipe);
            let writing = async {
                for request in sent.clone() {
                    write_append(&mut near, request).await.unwrap();
                }
                near.shutdown().await.unwrap();
            };
            let reading =
                FrameReader::new(far).into_stream(1 << 20).try_collect::<Vec<rpc::AppendRequest>>();
            assert_eq!(tokio::join!(writing, reading).1.unwrap(), sent);
        }
    }

    #[tokio::test]
    async fn a_small_body_does_not_keep_the_read_buffer_alive() {
        for (len, is_shared) in [(100, false), (SHARED_FRAME_BYTES, true)] {
            let mut bytes = Vec::new();
            write_append(&mut bytes, append(&[len])).await.unwrap();
            write_append(&mut bytes, append(&[])).await.unwrap();
            let mut reader = FrameReader::new(&bytes[..]);
            let request: rpc::AppendRequest = reader.read(1 << 20).await.unwrap().unwrap();
            assert_eq!(request, append(&[len]));
            let rest = std::mem::take(&mut reader.buffer).freeze();
            assert_eq!(!rest.is_unique(), is_shared);
        }
    }

    #[tokio::test]
    async fn overlong_truncated_and_malformed_frames_are_errors() {
        let error =
            async |bytes: &[u8]| FrameReader::new(bytes).read::<u64>(8).await.unwrap_err().kind();
        assert_eq!(error(&[0, 0, 0, 9]).await, ErrorKind::InvalidData);
        assert_eq!(error(&[0, 0]).await, ErrorKind::UnexpectedEof);
        assert_eq!(error(&[0, 0, 0, 2, 8]).await, ErrorKind::UnexpectedEof);
        assert_eq!(error(&[0, 0, 0, 1, 8]).await, ErrorKind::InvalidData);
    }
}
