//! Requests to an object store or a directory.

pub(crate) mod checksum;
mod client;
mod s3;
pub(crate) mod url;

use std::{
    fs::{DirBuilder, read_dir, remove_file},
    ops::Range,
    os::unix::fs::DirBuilderExt,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{GetResult, PutPayload, local::LocalFileSystem, path::Path as Key};
use prost::Message;
use proto::framed::{InvalidFile, Kind};

use crate::error::{Error, describe};
use client::Client;
use url::StoreUrl;

/// Longer error texts of the store, such as a proxy's HTML page, are cut.
const MAX_REASON_CHARS: usize = 400;

/// A prefix in a store. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    client: Arc<Client>,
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
        let client = match &url.bucket {
            None => {
                Client { objects: Box::new(LocalFileSystem::new().with_fsync(true)), remote: None }
            }
            Some(bucket) => {
                // Fails if one is installed already, which serves as well.
                let _ = rustls::crypto::ring::default_provider().install_default();
                let environment = std::env::vars_os().filter_map(|(name, value)| {
                    Some((name.into_string().ok()?, value.into_string().ok()?))
                });
                let client = s3::configure(url, bucket, environment).and_then(s3::build);
                client.map_err(|reason| Error::Refused(format!("{url}: {reason}")))?
            }
        };
        Ok(Store {
            client: Arc::new(client),
            bucket: url.bucket.clone(),
            prefix: url.prefix.clone(),
        })
    }

    /// The URL of an object.
    pub fn url(&self, name: &str) -> String {
        match &self.bucket {
            Some(bucket) => format!("s3://{bucket}/{}", self.key(name)),
            None => format!("file:///{}", self.key(name)),
        }
    }

    /// The prefix `name` below this one.
    #[must_use]
    pub fn child(&self, name: &str) -> Store {
        Store { prefix: self.key(name), ..self.clone() }
    }

    fn key(&self, name: &str) -> Key {
        let name = Key::parse(name).unwrap_or_else(|_| Key::from(name));
        self.prefix.parts().chain(name.parts()).collect()
    }

    /// In a file system, creates this directory for its owner alone: a backup holds secret keys.
    pub fn create_private(&self) -> Result<(), Error> {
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
        let trailer = checksum::trailer(&data);
        self.put(name, PutPayload::from_iter([data, trailer])).await
    }

    /// Stores `data` as it is.
    pub async fn put_bytes(&self, name: &str, data: Bytes) -> Result<(), Error> {
        self.put(name, data.into()).await
    }

    /// The minimum time between two writes of one object. Google refuses more than one a second.
    pub(crate) fn overwrite_interval(&self) -> Duration {
        Duration::from_secs(self.bucket.is_some().into())
    }

    async fn put(&self, name: &str, payload: PutPayload) -> Result<(), Error> {
        let put = self.client.put(&self.key(name), payload).await;
        put.map_err(|error| self.failed("write", name, &error))
    }

    /// Reads an object without verifying it.
    pub async fn get(&self, name: &str) -> Result<Bytes, Error> {
        self.client.get(&self.key(name)).await.map_err(|error| self.unreadable(name, &error))
    }

    /// Reads a part of an object, which is corrupt if it ends earlier.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let response = self.request_range(name, range).await?;
        self.client.body(response).await.map_err(|error| self.unreadable(name, &error))
    }

    /// Like [`Self::get_range`], but passes the bytes to `visit` as they arrive.
    pub async fn visit_range(
        &self,
        name: &str,
        range: Range<u64>,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(), Error> {
        let response = self.request_range(name, range).await?;
        self.client.visit_body(response, visit).await.map_err(|error| self.unreadable(name, &error))
    }

    async fn request_range(&self, name: &str, range: Range<u64>) -> Result<GetResult, Error> {
        let read = self.client.get_range(&self.key(name), range).await;
        read.map_err(|error| self.unreadable(name, &error))?
            .ok_or_else(|| self.corrupt(name, "it is truncated"))
    }

    fn unreadable(&self, name: &str, error: &object_store::Error) -> Error {
        match error {
            object_store::Error::NotFound { .. } => Error::Missing { url: self.url(name) },
            error => self.failed("read", name, error),
        }
    }

    /// In a file system, removes the temporary files of interrupted writes to the names in `dir` that
    /// `is_garbage` accepts. No listing shows them. Blocks.
    pub fn delete_interrupted(
        &self,
        dir: &str,
        is_garbage: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let files = self.bucket.is_none().then(|| read_dir(format!("/{}", self.key(dir))).ok());
        for file in files.flatten().into_iter().flatten().flatten() {
            if let Some((name, _)) = file.file_name().to_string_lossy().split_once('#')
                && is_garbage(&format!("{dir}/{name}"))
            {
                remove_file(file.path()).map_err(Error::file(file.path()))?;
            }
        }
        Ok(())
    }

    /// The names, `dir` included, and sizes of the objects in `dir`, in any order.
    pub(crate) fn list<'a>(&'a self, dir: &'a str) -> BoxStream<'a, Result<(String, u64), Error>> {
        let objects = self.client.bounded_stream(self.client.objects.list(Some(&self.key(dir))));
        objects
            .map_ok(move |it| (format!("{dir}/{}", it.location.filename().unwrap_or("")), it.size))
            .map_err(move |error| self.failed("list", dir, &error))
            .boxed()
    }

    /// The names of the directories directly below this prefix.
    pub async fn directories(&self) -> Result<Vec<String>, Error> {
        let listed =
            self.client.bounded(self.client.objects.list_with_delimiter(Some(&self.prefix))).await;
        let prefixes = listed.map_err(|error| self.failed("list", "", &error))?.common_prefixes;
        Ok(prefixes.iter().filter_map(Key::filename).map(str::to_owned).collect())
    }

    /// Deletes objects. A missing one is no error.
    pub async fn delete(&self, names: &[String]) -> Result<(), Error> {
        let deleted = self.client.delete(names.iter().map(|name| self.key(name)).collect()).await;
        deleted.map_err(|error| self.failed("delete from", "", &error))
    }

    /// Deletes the objects in `dir` whose names `is_garbage` accepts.
    pub async fn delete_where(
        &self,
        dir: &str,
        is_garbage: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        /// Names held in memory.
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

    /// The error for an object with the wrong content.
    pub fn corrupt(&self, name: &str, problem: impl Into<String>) -> Error {
        Error::Corrupt { url: self.url(name), problem: problem.into() }
    }

    fn failed(&self, action: &'static str, name: &str, error: &object_store::Error) -> Error {
        let text = describe(error);
        // The rest of S3's XML repeats the request, its session token included.
        let element = |tag: &str| Some(text.split_once(tag)?.1.split_once('<')?.0);
        let reason = match element("<Code>") {
            Some(code @ ("ExpiredToken" | "SecurityTokenExpired")) => format!(
                "{code}: the session token has expired. AWS_SESSION_TOKEN is read only at the \
                 start; a web identity, a container role and credentials=instance are renewed"
            ),
            Some(code) => format!("{code}: {}", element("<Message>").unwrap_or("no message")),
            None => text.chars().take(MAX_REASON_CHARS).collect(),
        };
        Error::Store { action, url: self.url(name), reason }
    }
}
