//! A client's remoting connections: one per access point, each with many requests in flight.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::{Mutex, MutexGuard};
use proto::remoting::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::client::message::message_of;
use crate::client::rpc::DEADLINE;
use crate::client::{Failure, TransactionCheck};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// As in the Java client.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const CHECK_TRANSACTION_STATE: i32 = 39;

/// Response codes that say "not applied, retryable": busy, not available, pull again.
const RETRYABLE: [i32; 3] = [2, 14, 20];
/// Response codes of a rejection: not supported, illegal message, no permission, no such topic, no
/// such group, invalid parameter. Any other code leaves the outcome unknown.
const REFUSED: [i32; 6] = [3, 13, 16, 17, 26, 29];

#[derive(Debug)]
pub(super) struct Connections {
    open: Mutex<BTreeMap<SocketAddr, Arc<Connection>>>,
    checks: mpsc::Sender<TransactionCheck>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl Connections {
    pub(super) fn new(checks: mpsc::Sender<TransactionCheck>) -> Self {
        Self { open: Mutex::default(), checks }
    }

    /// The response, if it reports success.
    pub(super) async fn ok(&self, at: SocketAddr, request: Frame) -> Result<Frame, Failure> {
        self.call(at, request, &[]).await
    }

    /// The response, if it reports success or has one of the codes in `results`.
    pub(super) async fn call(
        &self,
        at: SocketAddr,
        request: Frame,
        results: &[i32],
    ) -> Result<Frame, Failure> {
        self.get(at).await?.call(request, results).await
    }

    /// Sends `request` on a connection that has had a recent `heartbeat`.
    pub(super) async fn as_member(
        &self,
        at: SocketAddr,
        heartbeat: Frame,
        request: Frame,
    ) -> Result<(), Failure> {
        let connection = self.get(at).await?;
        if lock(&connection.heartbeat).is_none_or(|last| last.elapsed() > HEARTBEAT_INTERVAL) {
            connection.call(heartbeat, &[]).await.map_err(not_applied)?;
            *lock(&connection.heartbeat) = Some(Instant::now());
        }
        connection.call(request, &[]).await.map(drop)
    }

    pub(super) async fn get(&self, at: SocketAddr) -> Result<Arc<Connection>, Failure> {
        if let Some(open) = lock(&self.open).get(&at).filter(|open| lock(&open.awaited).is_some()) {
            return Ok(Arc::clone(open));
        }
        let opened = timeout(CONNECT_TIMEOUT, Connection::open(at, self.checks.clone())).await;
        let connection = opened
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|error| Failure::NotDone { code: 0, message: format!("connect: {error}") })?;
        lock(&self.open).insert(at, Arc::clone(&connection));
        Ok(connection)
    }
}

fn classify(response: Frame, results: &[i32]) -> Result<Frame, Failure> {
    if response.code == 0 || results.contains(&response.code) {
        return Ok(response);
    }
    let Frame { code, remark: message, .. } = response;
    Err(match code {
        _ if RETRYABLE.contains(&code) => Failure::NotDone { code, message },
        _ if REFUSED.contains(&code) => Failure::Rejected { code, message },
        _ => Failure::Unknown { code, message },
    })
}

/// The requests in flight, by `opaque`. `None` once the connection is closed.
type Awaited = Mutex<Option<BTreeMap<i32, oneshot::Sender<Frame>>>>;

#[derive(Debug)]
pub(super) struct Connection {
    requests: mpsc::UnboundedSender<Frame>,
    awaited: Arc<Awaited>,
    /// Owns the socket.
    task: AbortHandle,
    opaque: AtomicI32,
    heartbeat: Mutex<Option<Instant>>,
}

impl Connection {
    async fn open(at: SocketAddr, checks: mpsc::Sender<TransactionCheck>) -> io::Result<Arc<Self>> {
        let stream = TcpStream::connect(at).await?;
        stream.set_nodelay(true)?;
        let (input, output) = stream.into_split();
        let (requests, queued) = mpsc::unbounded_channel();
        let awaited = Arc::new(Mutex::new(Some(BTreeMap::new())));
        let shared = Arc::clone(&awaited);
        let task = tokio::spawn(async move {
            tokio::select! {
                _ = read(input, &shared, &checks) => {}
                _ = write(output, queued) => {}
            }
            *lock(&shared) = None;
        });
        Ok(Arc::new(Self {
            requests,
            awaited,
            task: task.abort_handle(),
            opaque: AtomicI32::new(0),
            heartbeat: Mutex::default(),
        }))
    }

    /// See [`Connections::call`]. A timeout closes the connection.
    pub(super) async fn call(&self, request: Frame, results: &[i32]) -> Result<Frame, Failure> {
        let opaque = self.opaque.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        lock(&self.awaited).as_mut().map(|awaited| awaited.insert(opaque, sender));
        // A closed connection has dropped `sender`.
        let _ = self.requests.send(Frame { opaque, ..request });
        let message = match timeout(DEADLINE, response).await {
            Ok(Ok(response)) => return classify(response, results),
            Ok(Err(_)) => "the connection was closed",
            Err(_) => "timed out",
        };
        self.task.abort();
        *lock(&self.awaited) = None;
        Err(Failure::Unknown { code: 0, message: message.to_owned() })
    }
}

/// Ends when the connection is dropped or breaks.
async fn write(
    mut output: OwnedWriteHalf,
    mut requests: mpsc::UnboundedReceiver<Frame>,
) -> Option<()> {
    loop {
        let request = requests.recv().await?;
        let mut bytes = request.encode_head().expect("a small request");
        bytes.extend_from_slice(&request.body);
        output.write_all(&bytes).await.ok()?;
    }
}

/// Passes responses and transaction checks on, until the connection ends.
async fn read(
    mut input: OwnedReadHalf,
    awaited: &Awaited,
    checks: &mpsc::Sender<TransactionCheck>,
) -> Option<()> {
    let mut buffer = BytesMut::new();
    while input.read_buf(&mut buffer).await.ok()? > 0 {
        while let Some(frame) = Frame::decode(&mut buffer).ok()? {
            if frame.is_response() {
                // The caller may have been cancelled.
                let _ = lock(awaited).as_mut()?.remove(&frame.opaque)?.send(frame);
            } else if let Some(check) = transaction_check(&frame) {
                // If the channel is full, the server repeats the check later.
                let _ = checks.try_send(check);
            }
        }
    }
    None
}

fn transaction_check(request: &Frame) -> Option<TransactionCheck> {
    let id = request.field("msgId").filter(|_| request.code == CHECK_TRANSACTION_STATE)?;
    let transaction = request.field("commitLogOffset")?.to_owned();
    Some(TransactionCheck { tx: message_of(id)?, message_id: id.to_owned(), transaction })
}

/// For a failure of a step that comes before the call has any effect.
pub(super) fn not_applied(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown { code, message } => Failure::NotDone { code, message },
        definite => definite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_codes_are_definite() {
        let outcome = |code| classify(Frame::new(code), &[22]);
        assert!(outcome(0).is_ok() && outcome(22).is_ok());
        assert!(matches!(outcome(14), Err(Failure::NotDone { .. })));
        assert!(matches!(outcome(17), Err(Failure::Rejected { .. })));
        for code in [1, 10, 19, 4711] {
            assert!(matches!(outcome(code), Err(Failure::Unknown { .. })), "{code}");
        }
    }
}
