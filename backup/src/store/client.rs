//! Timeouts that follow the speed of the link, and checksums for the buckets that demand them.

use std::{
    error::Error as _,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures::{
    StreamExt, TryStreamExt,
    future::select,
    stream::{self, BoxStream},
};
use object_store::{
    Error, GetOptions, GetResult, ObjectStore, ObjectStoreExt, PutOptions, PutPayload, Result,
    RetryError, path::Path as Key,
};
use parking_lot::Mutex;
use reqwest::StatusCode;
use tokio::time::{Instant, sleep, timeout};

use crate::error::describe;

/// An upload is repeated if it takes this much longer than the link explains. So one stuck
/// connection does not age the backup by the full timeout.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);
/// Below [`FIRST_ATTEMPT`], so that a second attempt takes no connection that died with the first.
pub(super) const POOL_IDLE_TIMEOUT: Duration = Duration::from_millis(2500);
/// The least and the most time that an upload is allowed for each MiB.
const MIN_TIME_PER_MIB: Duration = Duration::from_secs(1);
const MAX_TIME_PER_MIB: Duration = Duration::from_mins(2);
/// An upload may be this many times slower than the last one, or than its previous attempt.
const SLACK: u32 = 4;
/// Smaller uploads show the latency, not the speed.
const MIN_SAMPLE_BYTES: usize = 64 << 10;

pub(super) struct Client {
    pub(super) objects: Box<dyn ObjectStore>,
    /// `None` for the file system, whose operations cannot be cancelled.
    pub(super) remote: Option<Remote>,
}

pub(super) struct Remote {
    /// How long the store may be silent.
    timeout: Duration,
    time_per_mib: Mutex<Duration>,
    /// Object Lock needs a checksum header, which costs CPU and which other stores may refuse.
    with_checksums: Box<dyn ObjectStore>,
    needs_checksums: AtomicBool,
    /// Shows how a single request fails.
    pub(super) without_retries: Box<dyn ObjectStore>,
}

impl Remote {
    pub(super) fn new(
        timeout: Duration,
        with_checksums: Box<dyn ObjectStore>,
        without_retries: Box<dyn ObjectStore>,
    ) -> Self {
        Remote {
            timeout,
            time_per_mib: Mutex::new(MIN_TIME_PER_MIB),
            with_checksums,
            needs_checksums: AtomicBool::new(false),
            without_retries,
        }
    }
}

impl Client {
    pub(super) async fn bounded<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(Remote { timeout: limit, .. }) = self.remote else { return request.await };
        timeout(limit, request).await.unwrap_or_else(|_| Err(timed_out(limit)))
    }

    /// Bounds the wait for each item, and ends after an error.
    pub(super) fn bounded_stream<T: Send + 'static>(
        &self,
        items: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'_, Result<T>> {
        stream::try_unfold(items, move |mut items| async move {
            Ok(self.bounded(items.try_next()).await?.map(|item| (item, items)))
        })
        .boxed()
    }

    pub(super) async fn get(&self, key: &Key) -> Result<GetResult> {
        self.bounded(self.objects.get(key)).await
    }

    /// `None` if the object ends before the range does. A late request gets a second one beside it,
    /// since its connection may be dead.
    pub(super) async fn get_range(
        &self,
        key: &Key,
        range: Range<u64>,
    ) -> Result<Option<GetResult>> {
        let options = GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
        let first = self.objects.get_opts(key, options.clone());
        let second = Box::pin(async {
            sleep(FIRST_ATTEMPT).await;
            self.objects.get_opts(key, options).await
        });
        let response = self.bounded(async {
            match select(first, second).await.factor_first().0 {
                Ok(response) => Ok(Some(response).filter(|response| response.range == range)),
                Err(error) if may_be_out_of_range(&error) => match self.objects.head(key).await {
                    Ok(object) if object.size < range.end => Ok(None),
                    // The response to a HEAD has no error code.
                    Ok(_) | Err(_) => Err(error),
                },
                Err(error) => Err(error),
            }
        });
        response.await
    }

    pub(super) async fn visit_body(
        &self,
        response: GetResult,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<()> {
        // The stream of a file would change threads for every 8 KiB.
        if self.remote.is_none() {
            return response.bytes().await.map(|bytes| visit(&bytes));
        }
        let mut chunks = self.bounded_stream(response.into_stream());
        while let Some(chunk) = chunks.try_next().await? {
            visit(&chunk);
        }
        Ok(())
    }

    /// An upload shows no progress. So one that is late is repeated with more time, if the store
    /// responds to a small request.
    pub(super) async fn put(
        &self,
        key: &Key,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<()> {
        let Some(remote) = &self.remote else {
            return self.objects.put(key, payload).await.map(drop);
        };
        let mib = payload.content_length() as f64 / f64::from(1 << 20);
        let time_per_mib = || remote.time_per_mib.lock();
        let max = remote.timeout + MAX_TIME_PER_MIB.mul_f64(mib);
        let mut limit = max.min(FIRST_ATTEMPT + time_per_mib().mul_f64(mib));
        loop {
            let began = Instant::now();
            if let Ok(result) = timeout(limit, self.put_once(remote, key, &payload, &options)).await
            {
                if result.is_ok() && payload.content_length() >= MIN_SAMPLE_BYTES {
                    *time_per_mib() = (SLACK * began.elapsed()).div_f64(mib).max(MIN_TIME_PER_MIB);
                }
                return result;
            }
            if limit == max {
                return Err(timed_out(limit));
            }
            self.bounded(self.objects.head(key)).await.map(drop).or_else(unless_missing)?;
            limit = (SLACK * limit).clamp(remote.timeout, max);
        }
    }

    async fn put_once(
        &self,
        remote: &Remote,
        key: &Key,
        payload: &PutPayload,
        options: &PutOptions,
    ) -> Result<()> {
        if !remote.needs_checksums.load(Ordering::Relaxed) {
            match self.objects.put_opts(key, payload.clone(), options.clone()).await {
                Err(error) if demands_checksum(&error) => {}
                result => return result.map(drop),
            }
        }
        remote.with_checksums.put_opts(key, payload.clone(), options.clone()).await?;
        remote.needs_checksums.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) async fn delete(&self, keys: Vec<Key>) -> Result<()> {
        let results = self.objects.delete_stream(stream::iter(keys).map(Ok).boxed());
        let results = results.map(|result| result.map(drop).or_else(unless_missing));
        self.bounded_stream(results.boxed()).try_collect().await
    }
}

fn demands_checksum(error: &Error) -> bool {
    let text = describe(error).to_ascii_lowercase();
    ["content-md5", "checksum", "object lock"].iter().any(|word| text.contains(word))
}

/// The HTTP status of a failed request, if it got a response.
pub(super) fn status(error: &Error) -> Option<StatusCode> {
    request_error(error)?.status()
}

fn request_error(error: &Error) -> Option<&RetryError> {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref())
}

/// Whether a failed read may have asked for bytes beyond the object's end.
fn may_be_out_of_range(error: &Error) -> bool {
    match request_error(error) {
        Some(request) => request.status() == Some(StatusCode::RANGE_NOT_SATISFIABLE),
        None => !matches!(error, Error::NotFound { .. }),
    }
}

fn unless_missing(error: Error) -> Result<()> {
    match &error {
        Error::NotFound { .. } if !describe(&error).contains("<Code>NoSuchBucket<") => Ok(()),
        _ => Err(error),
    }
}

fn timed_out(limit: Duration) -> Error {
    Error::Generic {
        store: "S3",
        source: format!("timed out after {limit:.0?} (AWS_TIMEOUT)").into(),
    }
}
