//! The `Fetch` RPC, which copies one log segment from another replica.

use std::sync::Arc;
use std::time::Duration;

use commitlog::position::{LogIndex, LogOffset};
use commitlog::{CommitLog, Extent, RepairCopy, VerifiedCopy};
use futures::Stream;
use proto::raft_rpc as rpc;
use proto::raft_rpc::fetch_response::Step;
use proto::{ErrorChain, TokenBucket};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::blocking::run_blocking_log;
use crate::network::auth::Method;
use crate::network::convert;
use crate::network::links::Link;

/// Bytes per message.
const CHUNK: u64 = 1 << 20;
/// Messages buffered between the disk and the network.
const QUEUE_CAPACITY: usize = 4;
/// Timeout for each message from the sender.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Why fetching a segment failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("{0}")]
    Refused(#[from] Status),
    #[error("silent")]
    TimedOut,
    #[error("unexpected message: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Log(#[from] commitlog::Error),
}

/// Fetches the segment `base`, with entries up to `upto`, into the file that `begin` creates. The
/// copy is complete and verified on return.
pub(crate) async fn fetch(
    link: &Link,
    base: LogOffset,
    upto: LogIndex,
    begin: impl FnOnce(Extent) -> Result<RepairCopy, commitlog::Error> + Send + 'static,
) -> Result<(Extent, VerifiedCopy), FetchError> {
    let request = rpc::FetchRequest { base: base.0, upto: upto.0 };
    let request = link.request(Method::Fetch, request);

    let mut client = link.snapshot();
    let call = async {
        link.check_release().await?;
        client.fetch(request).await
    };
    let call = timeout(TIMEOUT, call).await;
    let mut messages = call.map_err(|_elapsed| FetchError::TimedOut)??.into_inner();
    let Some(Step::Segment(segment)) = next(&mut messages).await? else {
        return Err(FetchError::Malformed("no segment first"));
    };
    let extent = convert::to_extent(&segment)
        .map_err(|_malformed| FetchError::Malformed("a segment without an end"))?;
    if extent.base != base {
        return Err(FetchError::Malformed("another segment"));
    }
    let copy = Arc::new(run_blocking_log(move || begin(extent)).await?);
    let mut at = 0;
    while let Some(step) = next(&mut messages).await? {
        let Step::Chunk(chunk) = step else { return Err(FetchError::Malformed("a segment twice")) };
        if chunk.at != at || crc32fast::hash(&chunk.data) != chunk.crc {
            return Err(FetchError::Malformed("a part that does not follow or was changed"));
        }
        at += chunk.data.len() as u64;
        let copy = copy.clone();
        run_blocking_log(move || copy.write(chunk.at, &chunk.data)).await?;
    }
    if at != extent.len {
        return Err(FetchError::Malformed("the stream ended early"));
    }
    let copy = Arc::into_inner(copy).expect("every write has returned");
    let verified = run_blocking_log(move || copy.finish()).await?;
    Ok((extent, verified))
}

async fn next(messages: &mut Streaming<rpc::FetchResponse>) -> Result<Option<Step>, FetchError> {
    let message = timeout(TIMEOUT, messages.message()).await;
    match message.map_err(|_elapsed| FetchError::TimedOut)?? {
        None => Ok(None),
        Some(rpc::FetchResponse { step: Some(step) }) => Ok(Some(step)),
        Some(_) => Err(FetchError::Malformed("no step")),
    }
}

/// Streams the committed part of a segment.
pub(crate) async fn serve(
    log: Arc<CommitLog>,
    request: rpc::FetchRequest,
    rate: u64,
) -> Result<impl Stream<Item = Result<rpc::FetchResponse, Status>>, Status> {
    let pinned = log.pin();
    let base = LogOffset(request.base);
    let upto = LogIndex(request.upto).min(log.state().committed.unwrap_or(LogIndex(0)));
    let found = {
        let log = log.clone();
        run_blocking_log(move || extent(&log, base, upto)).await.map_err(|error| refusal(&error))?
    };
    let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
    tokio::spawn(async move {
        // Pinned until the segment has been read.
        let _pinned = pinned;
        let segment = convert::segment(&found);
        let mut limiter = TokenBucket::without_burst(rate, Instant::now());
        let first = rpc::FetchResponse { step: Some(Step::Segment(segment)) };
        let mut gone = sender.send(Ok(first)).await.is_err();
        let mut at = 0;
        while at < found.len && !gone {
            let len = CHUNK.min(found.len - at);
            let reader = log.reader();
            let message = match run_blocking_log(move || reader.raw(base, at, len)).await {
                Ok(data) => {
                    sleep_until(limiter.reserve(data.len() as u64, Instant::now())).await;
                    let crc = crc32fast::hash(&data);
                    let chunk = rpc::SnapshotChunk { file: 0, at, data, crc };
                    Ok(rpc::FetchResponse { step: Some(Step::Chunk(chunk)) })
                }
                Err(error) => Err(refusal(&error)),
            };
            at += len;
            let failed = message.is_err();
            gone = sender.send(message).await.is_err() || failed;
        }
    });
    Ok(ReceiverStream::new(messages))
}

/// The part of the segment `base` up to the end of the entry `upto`.
fn extent(log: &CommitLog, base: LogOffset, upto: LogIndex) -> Result<Extent, commitlog::Error> {
    let reader = log.reader();
    let missing = || commitlog::Error::Missing { file: commitlog::segment_name(base) };
    let last = match reader.frames(upto..upto.next(), 0) {
        // A lagging replica's last entry may lie in a gap here, after the segment that it wants.
        Err(commitlog::Error::Purged { first }) if Some(first) <= log.state().committed => {
            reader.frames(first..first.next(), 0)?
        }
        read => read?,
    };
    let last = last.first().ok_or_else(missing)?.record.log_id;
    let extents = reader.extents(last)?;
    extents.into_iter().find(|extent| extent.base == base).ok_or_else(missing)
}

fn refusal(error: &commitlog::Error) -> Status {
    let text = ErrorChain(error).to_string();
    match error {
        commitlog::Error::Missing { .. } | commitlog::Error::Purged { .. } => {
            Status::not_found(text)
        }
        commitlog::Error::Corrupt { .. } => Status::data_loss(text),
        _ => Status::internal(text),
    }
}
