//! A proxy in front of the store that can hang, or respond with 503.

use std::io;

use tests::object_store;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) const ADDRESS: &str = "127.0.0.1:9001";

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Pass,
    /// Requests wait, and reach the store late.
    Hang,
    /// Only uploads of the log wait.
    HoldUploads,
    Unavailable,
}

pub(crate) struct Proxy {
    pub(crate) mode: watch::Sender<Mode>,
    /// The number of requests that had to wait.
    pub(crate) held: watch::Receiver<u32>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(crate) async fn start() -> Self {
        let port = TcpListener::bind(ADDRESS).await.unwrap();
        let ((mode, current), (count, held)) = (watch::channel(Mode::Pass), watch::channel(0));
        let accept = async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = port.accept().await {
                connections.spawn(forward(client, current.clone(), count.clone()));
            }
        };
        Proxy { mode, held, _task: JoinSet::from_iter([accept]) }
    }
}

async fn forward(
    mut client: TcpStream,
    mut mode: watch::Receiver<Mode>,
    held: watch::Sender<u32>,
) -> io::Result<()> {
    let mut store = TcpStream::connect(object_store::ADDRESS).await?;
    let ((mut from_client, mut to_client), (mut from_store, mut to_store)) =
        (client.split(), store.split());
    let requests = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let len = from_client.read(&mut buffer).await?;
            let data = &buffer[..len];
            let is_upload = data.starts_with(b"PUT ") && data.windows(5).any(|it| it == b"/log/");
            let waits =
                |mode: &Mode| *mode == Mode::Hang || (*mode == Mode::HoldUploads && is_upload);
            held.send_modify(|count| *count += u32::from(waits(&mode.borrow())));
            let now = *mode.wait_for(|mode| !waits(mode)).await.map_err(io::Error::other)?;
            match (len, now) {
                // The store still completes the request of a client that has died.
                (0, _) => std::future::pending().await,
                (_, Mode::Unavailable) => return io::Result::Ok(()),
                _ => to_store.write_all(data).await?,
            }
        }
    };
    tokio::select! {
        refused = requests => refused?,
        ended = copy(&mut from_store, &mut to_client) => return ended.map(drop),
    }
    to_client
        .write_all(b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
        .await?;
    copy(&mut from_client, &mut tokio::io::sink()).await.map(drop)
}
