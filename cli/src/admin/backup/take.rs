//! Downloads the parts of a replica's backup that the directory lacks.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use indicatif::ProgressBar;
use proto::backup;
use proto::backup_rpc::{
    Begin, Manifest, TakeRequest, TakeResponse, Wants, backup_client::BackupClient, take_request,
    take_response::Step,
};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming, transport::Channel};

use super::directory::{Directory, FileDownload};
use crate::{admin::session::operator::Operator, failure::Failure};

/// A replica sends a message every second. The backup fails after this long without one.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The largest message is a chunk of 1 MiB, or an offer with many files.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A completed download, whose manifest is not committed yet.
pub(super) struct Downloaded {
    pub(super) manifest: Manifest,
    pub(super) received: u64,
    pub(super) reused: u64,
}

pub(super) async fn take(
    channel: Channel,
    address: &str,
    operator: &Operator,
    begin: Begin,
    directory: &mut Directory,
    bar: &ProgressBar,
) -> Result<Downloaded> {
    let mut client = BackupClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let (requests, outbound) = mpsc::channel(2);
    let send = async |step| {
        let request = TakeRequest { step: Some(step) };
        requests.send(request).await.context("the replica ended the backup")
    };
    send(take_request::Step::Begin(begin)).await?;
    bar.set_message("making a snapshot");
    let request = operator.request_without_timeout(ReceiverStream::new(outbound));
    let call = timeout(TIMEOUT, client.take(request)).await;
    let responses = call.with_context(|| format!("{address} does not respond"))?;
    let responses = responses.map_err(|status| failure(&status, address))?.into_inner();
    let mut responses = Responses { responses, address };
    let Step::Offer(mut manifest) = responses.next().await? else {
        bail!("{address} does not begin with an offer");
    };
    let checked = backup::check(&manifest);
    checked.with_context(|| format!("{address} offered an invalid backup"))?;
    let plan = directory.plan(&manifest)?;
    plan.complete(&mut manifest);
    let mut wants = plan.wants.clone();
    let before_gap = files_before_last_gap(&manifest);
    wants.sort_by_key(|part| before_gap.contains(&(part.file as usize)));
    send(take_request::Step::Wants(Wants { parts: wants.clone() })).await?;
    bar.set_length(missing(&manifest, &wants));
    bar.set_message("");
    let mut received = 0;
    for part in wants {
        let file = usize::try_from(part.file).context("indexes fit")?;
        let mut download = directory.fetch(&manifest, file, part.from)?;
        let crc = loop {
            match responses.next().await? {
                Step::Chunk(chunk) if chunk.file == part.file => {
                    received += chunk.data.len() as u64;
                    bar.inc(chunk.data.len() as u64);
                    // Disk I/O must not block the connection's keep-alives.
                    download = write(download, chunk.at, chunk.data, chunk.crc).await?;
                }
                Step::End(end) if end.file == part.file => break end.crc,
                _ => bail!("{address} sent data that was not requested"),
            }
        };
        let ended = tokio::task::spawn_blocking(move || download.end(crc)).await;
        let crc = ended.context("write the backup")??;
        if let Some(segment) = file.checked_sub(manifest.state.len()) {
            manifest.segments[segment].crc = crc;
        }
    }
    let Step::Done(_) = responses.next().await? else {
        bail!("{address} does not end the backup");
    };
    Ok(Downloaded { manifest, received, reused: plan.reused })
}

/// These segments hold a backlog. They are fetched last, so that the replica can free the others.
fn files_before_last_gap(manifest: &Manifest) -> std::ops::Range<usize> {
    let mut neighbours = manifest.segments.array_windows();
    let last_gap = neighbours.rposition(|[older, newer]| older.base + older.len < newer.base);
    let first = manifest.state.len();
    first..first + last_gap.map_or(0, |older| older + 1)
}

fn missing(manifest: &Manifest, wants: &[proto::backup_rpc::Part]) -> u64 {
    let state = manifest.state.iter().map(|file| file.len);
    let lens: Vec<u64> = state.chain(manifest.segments.iter().map(|s| s.len)).collect();
    let left = |part: &proto::backup_rpc::Part| {
        let len = usize::try_from(part.file).ok().and_then(|file| lens.get(file));
        len.map_or(0, |len| len.saturating_sub(part.from))
    };
    wants.iter().map(left).sum()
}

async fn write(
    mut download: FileDownload,
    at: u64,
    data: bytes::Bytes,
    crc: u32,
) -> Result<FileDownload> {
    let written = tokio::task::spawn_blocking(move || {
        ensure!(crc32fast::hash(&data) == crc, "data was corrupted in transit");
        download.write(at, &data)?;
        Ok(download)
    });
    written.await.context("write the backup")?
}

struct Responses<'a> {
    responses: Streaming<TakeResponse>,
    address: &'a str,
}

impl Responses<'_> {
    /// The next response that is not a keep-alive.
    async fn next(&mut self) -> Result<Step> {
        loop {
            let message = timeout(TIMEOUT, self.responses.message()).await;
            let message = message.with_context(|| format!("{} timed out", self.address))?;
            let message = message.map_err(|status| failure(&status, self.address))?;
            let ended = || format!("{} closed the backup stream unexpectedly", self.address);
            match message.and_then(|message| message.step).with_context(ended)? {
                Step::Busy(_) => {}
                step => return Ok(step),
            }
        }
    }
}

/// A backup changes nothing at the replica, so an unknown outcome is safe to retry.
fn failure(status: &Status, address: &str) -> Failure {
    Failure::of_status(status, address).for_read()
}
