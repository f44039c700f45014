//! A proxy in front of the store that can hang, lose responses, or respond with 503.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use tests::object_store;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::site::TIMEOUT;

pub(crate) const ADDRESS: &str = "127.0.0.1:9001";

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Pass,
    /// Requests wait, and reach the store late.
    Hang,
    /// Only uploads of the log and of tiered objects wait.
    HoldUploads,
    /// New requests overtake those that wait.
    KeepHeld,
    /// Uploads are stored, and their clients get no response.
    LoseUploadResponses,
    Unavailable,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    /// Requests that had to wait.
    pub(crate) held: u32,
    /// Uploads that the store has accepted.
    pub(crate) stored: u32,
}

pub(crate) struct Proxy {
    pub(crate) mode: watch::Sender<Mode>,
    counts: watch::Receiver<Counts>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(crate) async fn start() -> Self {
        let port = TcpListener::bind(ADDRESS).await.unwrap();
        let (mode, current) = watch::channel(Mode::Pass);
        let (count, counts) = watch::channel(Counts::default());
        let accept = async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = port.accept().await {
                connections.spawn(forward(client, current.clone(), count.clone()));
            }
        };
        Proxy { mode, counts, _task: JoinSet::from_iter([accept]) }
    }

    pub(crate) fn counts(&self) -> Counts {
        *self.counts.borrow()
    }

    pub(crate) async fn until(&self, holds: impl FnMut(&Counts) -> bool) {
        tokio::time::timeout(TIMEOUT, self.counts.clone().wait_for(holds)).await.unwrap().unwrap();
    }
}

async fn forward(
    mut client: TcpStream,
    mut mode: watch::Receiver<Mode>,
    counts: watch::Sender<Counts>,
) -> io::Result<()> {
    let mut store = TcpStream::connect(object_store::ADDRESS).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_store, mut to_store) = store.split();
    let uploading = AtomicBool::new(false);
    let response_mode = mode.clone();
    let requests = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let len = from_client.read(&mut buffer).await?;
            let data = &buffer[..len];
            let is_upload = data.starts_with(b"PUT ")
                && data.windows(5).any(|it| it == b"/log/" || it == b".tier");
            uploading.fetch_or(is_upload, Ordering::Relaxed);
            let waits =
                |mode: &Mode| *mode == Mode::Hang || (*mode == Mode::HoldUploads && is_upload);
            let is_held = waits(&mode.borrow());
            counts.send_modify(|it| it.held += u32::from(is_held));
            let passes = |mode: &Mode| !(waits(mode) || (is_held && *mode == Mode::KeepHeld));
            let now = *mode.wait_for(passes).await.map_err(io::Error::other)?;
            match (len, now) {
                // The store still completes the request of a client that has died.
                (0, _) => std::future::pending().await,
                (_, Mode::Unavailable) => return io::Result::Ok(()),
                _ => to_store.write_all(data).await?,
            }
        }
    };
    let responses = async {
        let mut buffer = vec![0; 1 << 16];
        while let len @ 1.. = from_store.read(&mut buffer).await? {
            if uploading.swap(false, Ordering::Relaxed) && buffer.starts_with(b"HTTP/1.1 200") {
                counts.send_modify(|it| it.stored += 1);
                if *response_mode.borrow() == Mode::LoseUploadResponses {
                    continue;
                }
            }
            to_client.write_all(&buffer[..len]).await?;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        refused = requests => refused?,
        ended = responses => return ended,
    }
    to_client
        .write_all(b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
        .await?;
    copy(&mut from_client, &mut tokio::io::sink()).await.map(drop)
}
