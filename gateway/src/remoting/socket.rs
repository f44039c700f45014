//! Reads the requests of one connection and writes its frames.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::BytesMut;
use proto::remoting::{FRAME_BYTES, Frame, InvalidFrame};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter},
    sync::{Semaphore, mpsc, oneshot},
    time::timeout,
};
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use super::{connection::Connection, dispatch::Dispatcher, server::Server};
use crate::{Io, status::remoting::Rejection};

/// As in RocketMQ. Clients send a heartbeat or a route request every 30 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for writing one frame to a client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long requests in flight may finish when a connection ends. Pulls end at once.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum bytes of the requests in flight on one connection. At the limit no more are read.
const IN_FLIGHT_BYTES: u32 = 32 << 20;
/// Bytes accounted for a request in addition to its body and fields, so at most 8,192 are in
/// flight.
const REQUEST_OVERHEAD: usize = 4 << 10;
const BUFFER_BYTES: usize = 16 << 10;
/// A signature covers the body, so a frame must be read before its sender is known. Until a user
/// has signed a request on a connection, its frames over [`BUFFER_BYTES`] share this many bytes with
/// those of all other such connections.
pub(super) const UNTRUSTED_BYTES: usize = 2 * FRAME_BYTES;
/// Timeout for such a frame to get its share and arrive.
const UNTRUSTED_TIMEOUT: Duration = Duration::from_secs(30);
const _: () = assert!(FRAME_BYTES + REQUEST_OVERHEAD < IN_FLIGHT_BYTES as usize);

/// Serves a connection until it breaks, sends an invalid frame, or the node stops.
pub(super) async fn serve(server: Arc<Server>, mut io: Io) {
    let info = io.connect_info();
    let known = |address: Option<SocketAddr>| address.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
    let (outgoing, frames) = mpsc::unbounded_channel();
    let addresses = (known(info.peer), known(info.local));
    let connection =
        Connection::new(addresses, server.config.listener_index(info.listener), outgoing);
    // If this process is killed, Java 4.9 notices a reset at once, but often misses a close.
    io.reset_on_close(true);

    let (reader, writer) = tokio::io::split(&mut io);
    let (drained, finish) = oneshot::channel();
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_BYTES as usize));
    let reading = async {
        let peer = connection.peer;
        tokio::select! {
            result = read(&server, &connection, &in_flight, reader) => match result {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    warn!(%peer, %error, "invalid remoting frame; closing the connection");
                }
                result => debug!(%peer, ?result, "remoting connection ended"),
            },
            () = connection.closed() => {}
            () = server.closed() => {}
        }
        connection.close();
        // The client's last commits must complete before its departure makes other consumers take
        // over its queues.
        drop(timeout(DRAIN_TIMEOUT, in_flight.acquire_many(IN_FLIGHT_BYTES)).await);
        server.clients.remove(connection.id);
        let _ = drained.send(());
    };
    let writing = async {
        let result = write(&connection, frames, finish, writer).await;
        connection.close();
        result
    };
    if tokio::join!(reading, writing).1.is_ok() {
        io.reset_on_close(false);
    }
}

async fn read(
    server: &Arc<Server>,
    connection: &Arc<Connection>,
    in_flight: &Arc<Semaphore>,
    mut reader: impl AsyncRead + Unpin,
) -> io::Result<()> {
    let mut dispatcher = Dispatcher::new(server, connection);
    let mut input = BytesMut::new();
    loop {
        let mut share = None;
        let frame = match Frame::decode(&mut input).map_err(invalid)? {
            Some(frame) => frame,
            None => match frame_length(&input) {
                Some(length) if length as usize > BUFFER_BYTES && !dispatcher.is_trusted() => {
                    let whole = async {
                        share = server.untrusted_bytes.acquire_many(length).await.ok();
                        read_frame(&mut reader, std::mem::take(&mut input), length).await
                    };
                    timeout(UNTRUSTED_TIMEOUT, whole).await??
                }
                _ => {
                    input.reserve(BUFFER_BYTES);
                    if timeout(IDLE_TIMEOUT, reader.read_buf(&mut input)).await?? == 0 {
                        return Ok(());
                    }
                    continue;
                }
            },
        };
        if frame.is_response() {
            connection.responded(frame);
            continue;
        }
        let fields = frame.fields.iter().map(|(name, value)| name.len() + value.len());
        let bytes = frame.body.len() + fields.sum::<usize>() + REQUEST_OVERHEAD;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(IN_FLIGHT_BYTES);
        let permit = Arc::clone(in_flight).acquire_many_owned(bytes).await;
        dispatcher.dispatch(frame, permit.expect("never closed")).await;
        drop(share);
    }
}

fn invalid(error: InvalidFrame) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The bytes that follow the length of the first frame.
fn frame_length(input: &[u8]) -> Option<u32> {
    input.first_chunk().copied().map(u32::from_be_bytes)
}

/// Reads the rest of the frame that `start` begins, and nothing more.
async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    mut start: BytesMut,
    length: u32,
) -> io::Result<Frame> {
    let missing = size_of::<u32>() + length as usize - start.len();
    start.reserve(missing);
    let mut rest = reader.take(missing as u64);
    loop {
        if rest.read_buf(&mut start).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(frame) = Frame::decode(&mut start).map_err(invalid)? {
            return Ok(frame);
        }
    }
}

async fn write(
    connection: &Connection,
    mut frames: mpsc::UnboundedReceiver<Frame>,
    mut finish: oneshot::Receiver<()>,
    writer: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, writer);
    let mut finishing = false;
    loop {
        let frame = tokio::select! {
            frame = frames.recv() => frame,
            _ = &mut finish, if !finishing => {
                finishing = true;
                frames.close();
                continue;
            }
        };
        let Some(frame) = frame else { return timeout(WRITE_TIMEOUT, writer.shutdown()).await? };
        timeout(WRITE_TIMEOUT, write_frame(&mut writer, &frame, frames.is_empty())).await??;
        connection.written(&frame);
    }
}

async fn write_frame(
    writer: &mut (impl AsyncWrite + Unpin),
    frame: &Frame,
    flush: bool,
) -> io::Result<()> {
    match frame.encode_head() {
        Ok(head) => {
            writer.write_all(&head).await?;
            writer.write_all(&frame.body).await?;
        }
        Err(too_large) if frame.is_response() => {
            let instead = Frame::from(Rejection::failed(too_large));
            let head = instead.responding_to(frame.opaque, frame.serialization).encode_head();
            writer.write_all(&head.map_err(io::Error::other)?).await?;
        }
        Err(error) => debug!(%error, code = frame.code, "request to a client dropped"),
    }
    if flush { writer.flush().await } else { Ok(()) }
}
