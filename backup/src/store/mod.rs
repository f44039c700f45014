//! Requests to an object store or a directory.

mod s3;
pub(crate) mod url;

use std::{fs::DirBuilder, os::unix::fs::DirBuilderExt, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use object_store::{
    ObjectStore, ObjectStoreExt, PutPayload, local::LocalFileSystem, path::Path as Key,
};
use prost::Message;
use proto::framed::{InvalidFile, Kind};

use crate::error::{Error, describe};
use url::StoreUrl;

/// Length of the CRC-32 that follows the data of a log chunk or a state part.
pub(crate) const TRAILER_BYTES: u64 = 4;
/// An upload that takes longer than this, and a second for each MiB, is repeated with the client's
/// full timeout. So one stuck connection does not age the backup by that timeout.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);
/// Longer error texts of the store, such as a proxy's HTML page, are cut.
const MAX_REASON_CHARS: usize = 400;

/// A prefix in a store. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// `None` for the file system.
    bucket: Option<String>,
    prefix: Key,
}

/// Leaves out the client, which holds credentials.
impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url(""))
    }
}

impl Store {
    /// Creates the client, with the `AWS_*` variables of this process. Sends no request.
    ///
    /// # Errors
    /// There are no credentials, or a variable is invalid.
    pub fn open(url: &StoreUrl) -> Result<Store, Error> {
        let objects: Arc<dyn ObjectStore> = match &url.bucket {
            None => Arc::new(LocalFileSystem::new().with_fsync(true)),
            Some(bucket) => {
                // Fails if one is installed already, which serves as well.
                let _ = rustls::crypto::ring::default_provider().install_default();
                let environment = std::env::vars_os().filter_map(|(name, value)| {
                    Some((name.into_string().ok()?, value.into_string().ok()?))
                });
                let client = s3::configure(url, bucket, environment)
                    .and_then(|builder| builder.build().map_err(|error| describe(&error)));
                Arc::new(client.map_err(|reason| Error::Refused(format!("{url}: {reason}")))?)
            }
        };
        Ok(Store { objects, bucket: url.bucket.clone(), prefix: url.prefix.clone() })
    }

    /// The URL of an object.
    pub(crate) fn url(&self, name: &str) -> String {
        match &self.bucket {
            Some(bucket) => format!("s3://{bucket}/{}", self.key(name)),
            None => format!("file:///{}", self.key(name)),
        }
    }

    pub(crate) fn child(&self, name: &str) -> Store {
        Store { prefix: self.key(name), ..self.clone() }
    }

    fn key(&self, name: &str) -> Key {
        let name = Key::parse(name).unwrap_or_else(|_| Key::from(name));
        self.prefix.parts().chain(name.parts()).collect()
    }

    /// In a file system, creates this directory for its owner alone: a backup holds secret keys.
    pub(crate) fn create_private(&self) -> Result<(), Error> {
        if self.bucket.is_some() {
            return Ok(());
        }
        let path = format!("/{}", self.prefix);
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(Error::file(&path))
    }

    pub(crate) async fn put_message(
        &self,
        name: &str,
        kind: Kind,
        message: &impl Message,
    ) -> Result<(), Error> {
        self.put(name, kind.encode(message).into()).await
    }

    pub(crate) async fn get_message<M: Message + Default>(
        &self,
        name: &str,
        kind: Kind,
    ) -> Result<M, Error> {
        kind.decode(&self.get(name).await?).map_err(|invalid| match invalid {
            InvalidFile::Damaged(problem) => self.corrupt(name, problem),
            InvalidFile::Newer { .. } => Error::Refused(format!("{}: {invalid}", self.url(name))),
        })
    }

    /// Stores `data` with its checksum.
    pub(crate) async fn put_data(&self, name: &str, data: Bytes) -> Result<(), Error> {
        let trailer = Bytes::copy_from_slice(&crc32fast::hash(&data).to_le_bytes());
        self.put(name, PutPayload::from_iter([data, trailer])).await
    }

    /// Reads `len` bytes that [`Self::put_data`] stored, and verifies them.
    pub(crate) async fn get_data(&self, name: &str, len: u64) -> Result<Bytes, Error> {
        let bytes = self.get(name).await?;
        let split = bytes.split_last_chunk().filter(|(data, _)| data.len() as u64 == len);
        let Some((data, trailer)) = split else {
            let expected = len.saturating_add(TRAILER_BYTES);
            return Err(self.corrupt(name, format!("it has {} of {expected} bytes", bytes.len())));
        };
        if crc32fast::hash(data) != u32::from_le_bytes(*trailer) {
            return Err(self.corrupt(name, "its checksum does not match"));
        }
        Ok(bytes.slice_ref(data))
    }

    async fn put(&self, name: &str, payload: PutPayload) -> Result<(), Error> {
        let key = self.key(name);
        let expected = FIRST_ATTEMPT + Duration::from_secs(payload.content_length() as u64 >> 20);
        let attempt = || self.objects.put(&key, payload.clone());
        let put = match self.bucket {
            // A write to a file cannot be cancelled.
            None => attempt().await,
            Some(_) => match tokio::time::timeout(expected, attempt()).await {
                Ok(result) => result,
                Err(_) => attempt().await,
            },
        };
        put.map(drop).map_err(|error| self.failed("write", name, &error))
    }

    async fn get(&self, name: &str) -> Result<Bytes, Error> {
        let bytes = async { self.objects.get(&self.key(name)).await?.bytes().await };
        bytes.await.map_err(|error| match error {
            object_store::Error::NotFound { .. } => Error::Missing { url: self.url(name) },
            error => self.failed("read", name, &error),
        })
    }

    /// The names, `dir` included, and sizes of the objects in `dir`, in any order.
    pub(crate) fn list(&self, dir: &'static str) -> BoxStream<'_, Result<(String, u64), Error>> {
        let objects = self.objects.list(Some(&self.key(dir)));
        objects
            .map_ok(move |it| (format!("{dir}/{}", it.location.filename().unwrap_or("")), it.size))
            .map_err(move |error| self.failed("list", dir, &error))
            .boxed()
    }

    /// The names of the directories directly below this prefix.
    pub(crate) async fn directories(&self) -> Result<Vec<String>, Error> {
        let listed = self.objects.list_with_delimiter(Some(&self.prefix)).await;
        let prefixes = listed.map_err(|error| self.failed("list", "", &error))?.common_prefixes;
        Ok(prefixes.iter().filter_map(Key::filename).map(str::to_owned).collect())
    }

    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), Error> {
        let keys: Vec<_> = names.iter().map(|name| Ok(self.key(name))).collect();
        let mut results = self.objects.delete_stream(stream::iter(keys).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("delete from", "", &error)),
            }
        }
        Ok(())
    }

    /// Deletes the objects in `dir` whose names `is_garbage` accepts.
    pub(crate) async fn delete_where(
        &self,
        dir: &'static str,
        is_garbage: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        /// S3's limit for one request.
        const BATCH: usize = 1000;
        let (mut objects, mut batch) = (self.list(dir), Vec::new());
        while let Some((name, _)) = objects.try_next().await? {
            batch.extend(is_garbage(&name).then_some(name));
            if batch.len() == BATCH {
                self.delete(&std::mem::take(&mut batch)).await?;
            }
        }
        self.delete(&batch).await
    }

    pub(crate) fn corrupt(&self, name: &str, problem: impl Into<String>) -> Error {
        Error::Corrupt { url: self.url(name), problem: problem.into() }
    }

    fn failed(&self, action: &'static str, name: &str, error: &object_store::Error) -> Error {
        let text = describe(error);
        // The rest of S3's XML repeats the request, its session token included.
        let element = |tag: &str| Some(text.split_once(tag)?.1.split_once('<')?.0);
        let reason = match element("<Code>") {
            Some(code) => format!("{code}: {}", element("<Message>").unwrap_or("no message")),
            None => text.chars().take(MAX_REASON_CHARS).collect(),
        };
        Error::Store { action, url: self.url(name), reason }
    }
}
