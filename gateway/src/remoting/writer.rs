//! Writes the frames of one connection: all that are queued with one system call, and without
//! copying their bodies.

use std::{
    io::{self, IoSlice},
    time::Duration,
};

use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::connection::{Connection, Outgoing};

/// Timeout for writing one frame to a client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum queued items in one write.
const WRITE_ITEMS: usize = 64;
/// An item over this size is written alone, so that it has a timeout of its own and is freed early.
const LARGE_BYTES: usize = 128 << 10;

/// Runs until `finish` completes and the queue is empty.
pub(super) async fn write(
    connection: &Connection,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
    mut finish: oneshot::Receiver<()>,
    mut writer: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let (mut items, mut finishing) = (Vec::new(), false);
    loop {
        tokio::select! {
            _ = queue.recv_many(&mut items, WRITE_ITEMS) => {}
            _ = &mut finish, if !finishing => {
                finishing = true;
                queue.close();
                continue;
            }
        };
        if items.is_empty() {
            return timeout(WRITE_TIMEOUT, writer.shutdown()).await?;
        }
        while !items.is_empty() {
            let count = items.iter().take_while(|item| item.bytes() <= LARGE_BYTES).count().max(1);
            timeout(WRITE_TIMEOUT, write_all(&mut writer, &items[..count])).await??;
            items.drain(..count).for_each(|item| connection.written(&item));
        }
    }
}

async fn write_all(writer: &mut (impl AsyncWrite + Unpin), items: &[Outgoing]) -> io::Result<()> {
    let parts = items.iter().flat_map(|item| [&item.head[..], &item.body]);
    let mut parts = Vec::from_iter(parts.filter(|part| !part.is_empty()).map(IoSlice::new));
    let mut rest = &mut parts[..];
    while !rest.is_empty() {
        match writer.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    writer.flush().await
}
