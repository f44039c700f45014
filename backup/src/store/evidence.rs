//! Tells a damaged object from an outage.
//!
//! A failed read proves nothing by itself: a gateway may respond with 404 to everything, and a
//! network may end every response early. So an object counts as damaged only if the store shows, at
//! that time, that it works for the other objects of the same broker name.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{GetOptions, ObjectMeta, path::Path as Key};
use tokio::time::timeout;

use super::{Store, client::status, reason};
use crate::error::Error;

/// Maximum names that are compared with that of a missing object.
const MAX_LISTED: usize = 1000;
/// Objects that are tried as a witness, both after the broken one and from the start.
const WITNESSES: usize = 4;
/// Time limit for reading one byte.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq, Eq)]
enum Listed {
    TheObject,
    OnlyOthers,
    Nothing,
}

#[derive(Debug, PartialEq, Eq)]
enum Probe {
    Delivered,
    /// The store accepted the request, and then closed the connection.
    BrokenOff,
    Failed,
}

impl Store {
    /// The error for a request, from the byte `at` on, that the store did not accept.
    pub(super) async fn refused(&self, name: &str, at: u64, error: &object_store::Error) -> Error {
        // MinIO refuses a corrupt object like this, and breaks off only a read of a range.
        if status(error).is_some_and(|status| status.is_server_error()) {
            return self.interrupted(name, at, error).await;
        }
        if !matches!(error, object_store::Error::NotFound { .. }) {
            return self.failed("read", name, error);
        }
        let url = self.url(name);
        let reason = match self.look_for(&self.key(name)).await {
            Ok(Listed::OnlyOthers) => return Error::Missing { url },
            Ok(Listed::TheObject) => format!("the store lists it, but responds {}", reason(error)),
            Ok(Listed::Nothing) => {
                "it is not found, and the store shows no other object of this broker".to_owned()
            }
            Err(error) => format!("it is not found, and listing fails too: {}", reason(&error)),
        };
        Error::Unconfirmed { url, reason }
    }

    /// The error for a response that ended before the byte `at`.
    pub(super) async fn interrupted(
        &self,
        name: &str,
        at: u64,
        error: &object_store::Error,
    ) -> Error {
        let key = self.key(name);
        if self.probe(&key, at).await == Probe::BrokenOff
            && self.delivers_another(&key).await
            && self.probe(&key, at).await == Probe::BrokenOff
        {
            return self.corrupt(name, format!("the store breaks off each read at byte {at}"));
        }
        self.failed("read", name, error)
    }

    async fn look_for(&self, key: &Key) -> object_store::Result<Listed> {
        let mut listed = Listed::Nothing;
        // A file system does not deny a file that it has, and lists in no order.
        if self.bucket.is_some() {
            let mut objects = self.list_from(key).take(MAX_LISTED);
            while let Some(object) = objects.try_next().await? {
                if object.location == *key {
                    return Ok(Listed::TheObject);
                }
                listed = Listed::OnlyOthers;
                if object.location.as_ref() > key.as_ref() {
                    break;
                }
            }
        }
        if listed == Listed::Nothing && self.list_scope().try_next().await?.is_some() {
            listed = Listed::OnlyOthers;
        }
        Ok(listed)
    }

    async fn delivers_another(&self, key: &Key) -> bool {
        let mut others =
            self.list_from(key).take(WITNESSES).chain(self.list_scope().take(WITNESSES));
        while let Some(Ok(other)) = others.next().await {
            if other.location != *key && self.probe(&other.location, 0).await == Probe::Delivered {
                return true;
            }
        }
        false
    }

    /// Reads one byte, without retries.
    async fn probe(&self, key: &Key, at: u64) -> Probe {
        let Some(remote) = &self.client.remote else { return Probe::Failed };
        let options = GetOptions { range: Some((at..at + 1).into()), ..GetOptions::default() };
        let read = async {
            match remote.without_retries.get_opts(key, options).await {
                Ok(response) => {
                    response.bytes().await.map_or(Probe::BrokenOff, |_| Probe::Delivered)
                }
                Err(_) => Probe::Failed,
            }
        };
        timeout(PROBE_TIMEOUT, read).await.unwrap_or(Probe::Failed)
    }

    fn list_scope(&self) -> BoxStream<'_, object_store::Result<ObjectMeta>> {
        self.client.bounded_stream(self.client.objects.list(Some(self.scope())))
    }

    /// The objects from shortly before `key` on.
    fn list_from(&self, key: &Key) -> BoxStream<'_, object_store::Result<ObjectMeta>> {
        let mut before = key.to_string();
        before.pop();
        let before = Key::parse(before).unwrap_or_default();
        self.client
            .bounded_stream(self.client.objects.list_with_offset(Some(self.scope()), &before))
    }
}
