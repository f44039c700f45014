//! A client's remoting connections: one to each access point, with one request in flight.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use proto::remoting::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::client::message::message_of;
use crate::client::rpc::DEADLINE;
use crate::client::{Failure, Question};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// As in the Java client.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const CHECK_TRANSACTION_STATE: i32 = 39;

/// Response codes that say "not applied, retryable": busy, not available, pull again.
const RETRYABLE: [i32; 3] = [2, 14, 20];
/// Those of a refusal: not supported, illegal message, no permission, no such topic, no such group,
/// invalid parameter. Any other code leaves the outcome unknown.
const REFUSED: [i32; 6] = [3, 13, 16, 17, 26, 29];

#[derive(Debug)]
pub(super) struct Connections {
    /// A connection is taken out for a request, so one that fails or is cancelled closes it.
    idle: BTreeMap<SocketAddr, Connection>,
    checks: mpsc::Sender<Question>,
}

impl Connections {
    pub(super) fn new(checks: mpsc::Sender<Question>) -> Self {
        Self { idle: BTreeMap::new(), checks }
    }

    /// The response, if it reports success.
    pub(super) async fn ok(&mut self, at: SocketAddr, request: Frame) -> Result<Frame, Failure> {
        self.call(at, request, &[]).await
    }

    /// The response, if it reports success or has one of the codes in `results`.
    pub(super) async fn call(
        &mut self,
        at: SocketAddr,
        request: Frame,
        results: &[i32],
    ) -> Result<Frame, Failure> {
        let mut connection = self.take(at).await?;
        let response = connection.exchange(request).await?;
        self.idle.insert(at, connection);
        classify(response, results)
    }

    /// Sends `request` on a connection that has had a recent `heartbeat`.
    pub(super) async fn as_member(
        &mut self,
        at: SocketAddr,
        heartbeat: Frame,
        request: Frame,
    ) -> Result<(), Failure> {
        let mut connection = self.take(at).await?;
        if connection.heartbeat.is_none_or(|last| last.elapsed() > HEARTBEAT_INTERVAL) {
            let response = connection.exchange(heartbeat).await;
            response.and_then(|response| classify(response, &[])).map_err(not_applied)?;
            connection.heartbeat = Some(Instant::now());
        }
        let response = connection.exchange(request).await?;
        self.idle.insert(at, connection);
        classify(response, &[]).map(drop)
    }

    async fn take(&mut self, at: SocketAddr) -> Result<Connection, Failure> {
        if let Some(open) = self.idle.remove(&at).filter(|idle| !idle.responses.is_closed()) {
            return Ok(open);
        }
        let opened = timeout(CONNECT_TIMEOUT, Connection::open(at, self.checks.clone())).await;
        opened
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|error| Failure::NotDone { code: 0, message: format!("connect: {error}") })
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

#[derive(Debug)]
struct Connection {
    output: OwnedWriteHalf,
    /// Dropping it ends the task that reads.
    responses: mpsc::Receiver<Frame>,
    opaque: i32,
    heartbeat: Option<Instant>,
}

impl Connection {
    async fn open(at: SocketAddr, checks: mpsc::Sender<Question>) -> io::Result<Self> {
        let stream = TcpStream::connect(at).await?;
        stream.set_nodelay(true)?;
        let (input, output) = stream.into_split();
        let (sender, responses) = mpsc::channel(1);
        tokio::spawn(async move {
            tokio::select! {
                _ = read(input, &sender, &checks) => {}
                () = sender.closed() => {}
            }
        });
        Ok(Self { output, responses, opaque: 0, heartbeat: None })
    }

    async fn exchange(&mut self, request: Frame) -> Result<Frame, Failure> {
        self.opaque += 1;
        let request = Frame { opaque: self.opaque, ..request };
        let mut bytes = request.encode_head().expect("a small request");
        bytes.extend_from_slice(&request.body);
        let exchange = async {
            self.output.write_all(&bytes).await?;
            match self.responses.recv().await {
                Some(response) if response.opaque == request.opaque => Ok(response),
                Some(_) => Err(io::Error::other("the response is that of another request")),
                None => Err(io::Error::other("the connection was closed")),
            }
        };
        let response = timeout(DEADLINE, exchange).await.unwrap_or_else(|late| Err(late.into()));
        response.map_err(|error| Failure::Unknown { code: 0, message: error.to_string() })
    }
}

/// Passes responses and transaction checks on, until the connection ends.
async fn read(
    mut input: OwnedReadHalf,
    responses: &mpsc::Sender<Frame>,
    checks: &mpsc::Sender<Question>,
) -> Option<()> {
    let mut buffer = BytesMut::new();
    while input.read_buf(&mut buffer).await.ok()? > 0 {
        while let Some(frame) = Frame::decode(&mut buffer).ok()? {
            if frame.is_response() {
                responses.send(frame).await.ok()?;
            } else if let Some(check) = transaction_check(&frame) {
                // The server repeats a check that finds no room.
                let _ = checks.try_send(check);
            }
        }
    }
    None
}

fn transaction_check(request: &Frame) -> Option<Question> {
    let id = request.field("msgId").filter(|_| request.code == CHECK_TRANSACTION_STATE)?;
    let transaction = request.field("commitLogOffset")?.to_owned();
    Some(Question { tx: message_of(id)?, message_id: id.to_owned(), transaction })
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
