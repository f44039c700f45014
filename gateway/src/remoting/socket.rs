//! Serves one connection, and reads its requests.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use proto::remoting::{FRAME_BYTES, Header, InvalidFrame};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::{Semaphore, mpsc, oneshot},
    time::timeout,
};
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use super::{
    connection::Connection, dispatch::Dispatcher, go_away, sends::lanes::Lanes, server::Server,
    writer::write,
};
use crate::Io;

/// As in RocketMQ. Clients send a heartbeat or a route request every 30 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long requests in flight may finish when a connection ends. Pulls end at once.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum bytes of the requests in flight on one connection. At the limit no more are read.
const IN_FLIGHT_BYTES: u32 = 32 << 20;
/// Bytes accounted for a request in addition to its body and fields, so at most 8,192 are in
/// flight.
const REQUEST_OVERHEAD: usize = 4 << 10;
/// The room for one read, which doubles whenever a read fills it.
const MIN_READ_BYTES: usize = 4 << 10;
const MAX_READ_BYTES: usize = 64 << 10;
const BUFFER_BYTES: usize = 16 << 10;
/// A signature covers the body, so a frame must be read before its sender is known. Until a user
/// has signed a request on a connection, its frames over [`BUFFER_BYTES`] share this many bytes with
/// those of all other such connections.
pub(super) const UNTRUSTED_BYTES: usize = 2 * FRAME_BYTES;
/// Timeout for such a frame to get its share and arrive.
const UNTRUSTED_TIMEOUT: Duration = Duration::from_secs(30);
const _: () = assert!(FRAME_BYTES + REQUEST_OVERHEAD < IN_FLIGHT_BYTES as usize);

/// Serves a connection until it breaks, sends an invalid frame, or the node stops.
pub(super) async fn serve(server: Arc<Server>, lanes: Arc<Lanes>, mut io: Io) {
    let (info, _open) = (io.connect_info(), server.connections.subscribe());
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
            result = read(&server, lanes, &connection, &in_flight, reader) => match result {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    warn!(%peer, %error, "invalid remoting frame; closing the connection");
                }
                result => debug!(%peer, ?result, "remoting connection ended"),
            },
            () = connection.closed() => {}
            () = go_away::until_closed(&server, &connection) => {}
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
    lanes: Arc<Lanes>,
    connection: &Arc<Connection>,
    in_flight: &Arc<Semaphore>,
    mut reader: impl AsyncRead + Unpin,
) -> io::Result<()> {
    let mut dispatcher = Dispatcher::new(server, lanes, connection);
    let (mut input, mut header) = (BytesMut::new(), Header::default());
    let mut read_bytes = MIN_READ_BYTES;
    loop {
        let mut share = None;
        let body = match header.decode(&mut input).map_err(invalid)? {
            Some(body) => body,
            None => match frame_length(&input) {
                Some(length) if length as usize > BUFFER_BYTES && !dispatcher.is_trusted() => {
                    let whole = async {
                        share = server.untrusted_bytes.acquire_many(length).await.ok();
                        read_frame(&mut reader, std::mem::take(&mut input), length, &mut header)
                            .await
                    };
                    timeout(UNTRUSTED_TIMEOUT, whole).await??
                }
                _ => {
                    input.reserve(read_bytes);
                    if timeout(IDLE_TIMEOUT, reader.read_buf(&mut input)).await?? == 0 {
                        return Ok(());
                    }
                    if input.len() == input.capacity() {
                        let max =
                            if dispatcher.is_trusted() { MAX_READ_BYTES } else { BUFFER_BYTES };
                        read_bytes = max.min(2 * read_bytes);
                    }
                    continue;
                }
            },
        };
        if header.is_response() {
            connection.responded(header.to_frame(body));
            continue;
        }
        if go_away::redirects(server, connection, &header) {
            continue;
        }
        let bytes = body.len() + header.field_bytes() + REQUEST_OVERHEAD;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(IN_FLIGHT_BYTES);
        let permit = Arc::clone(in_flight).acquire_many_owned(bytes).await;
        dispatcher.dispatch(&header, body, permit.expect("never closed")).await;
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

/// Reads the rest of the frame that `start` begins, and nothing more. Returns its body.
async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    mut start: BytesMut,
    length: u32,
    header: &mut Header,
) -> io::Result<Bytes> {
    let missing = size_of::<u32>() + length as usize - start.len();
    start.reserve(missing);
    let mut rest = reader.take(missing as u64);
    loop {
        if rest.read_buf(&mut start).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(body) = header.decode(&mut start).map_err(invalid)? {
            return Ok(body);
        }
    }
}
