//! Four fields of the `Raft` service, which 0.1.5 sends and expects as metadata.

use std::str::FromStr;

use tonic::{Request, Response, metadata::MetadataMap};

use crate::raft_rpc::{Fingerprint, HelloRequest, HelloResponse, TransferLeaderRequest};

const STALL_MS: &str = "raftmq-stall-ms";
const NEWLY_RESTORED: &str = "raftmq-newly-restored";
/// In a request, an index. In a response, the numbers of a fingerprint, separated by spaces.
const ENTRY: &str = "raftmq-entry";
const PINNED: &str = "raftmq-pinned";

/// A message with fields that also travel as metadata.
pub trait Mirrored {
    /// Copies those fields to `metadata`.
    fn write(&self, metadata: &mut MetadataMap);
    /// Fills those that are not set from `metadata`.
    fn read(&mut self, metadata: &MetadataMap);
}

/// Adds the metadata to an outgoing request.
pub fn write_request<T: Mirrored>(request: Request<T>) -> Request<T> {
    let (mut metadata, extensions, message) = request.into_parts();
    message.write(&mut metadata);
    Request::from_parts(metadata, extensions, message)
}

/// The message of an incoming request, with all its fields.
pub fn read_request<T: Mirrored>(request: Request<T>) -> T {
    let (metadata, _, mut message) = request.into_parts();
    message.read(&metadata);
    message
}

/// An outgoing response, with its metadata.
pub fn write_response<T: Mirrored>(message: T) -> Response<T> {
    let mut metadata = MetadataMap::new();
    message.write(&mut metadata);
    Response::from_parts(metadata, message, tonic::Extensions::default())
}

/// The message of an incoming response, with all its fields.
pub fn read_response<T: Mirrored>(response: Response<T>) -> T {
    let (metadata, mut message, _) = response.into_parts();
    message.read(&metadata);
    message
}

impl Mirrored for HelloRequest {
    fn write(&self, metadata: &mut MetadataMap) {
        if let Some(index) = self.entry_index {
            metadata.insert(ENTRY, index.into());
        }
    }

    fn read(&mut self, metadata: &MetadataMap) {
        self.entry_index = self.entry_index.or_else(|| parse(metadata, ENTRY));
    }
}

impl Mirrored for HelloResponse {
    fn write(&self, metadata: &mut MetadataMap) {
        if let Some(stall_ms) = self.stall_ms {
            metadata.insert(STALL_MS, stall_ms.into());
        }
        if self.newly_restored {
            metadata.insert(NEWLY_RESTORED, 1.into());
        }
        if let Some(Fingerprint { index, term, stamp, body_crc, end }) = self.entry {
            let text = format!("{index} {term} {stamp} {body_crc} {end}");
            metadata.insert(ENTRY, text.parse().expect("digits and spaces"));
        }
    }

    fn read(&mut self, metadata: &MetadataMap) {
        self.stall_ms = self.stall_ms.or_else(|| parse(metadata, STALL_MS));
        self.newly_restored |= metadata.contains_key(NEWLY_RESTORED);
        self.entry = self.entry.or_else(|| parse_fingerprint(metadata));
    }
}

impl Mirrored for TransferLeaderRequest {
    fn write(&self, metadata: &mut MetadataMap) {
        if self.pinned {
            metadata.insert(PINNED, 1.into());
        }
    }

    fn read(&mut self, metadata: &MetadataMap) {
        self.pinned |= metadata.contains_key(PINNED);
    }
}

fn parse<T: FromStr>(metadata: &MetadataMap, key: &str) -> Option<T> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
}

fn parse_fingerprint(metadata: &MetadataMap) -> Option<Fingerprint> {
    let mut numbers = metadata.get(ENTRY)?.to_str().ok()?.split(' ');
    Some(Fingerprint {
        index: numbers.next()?.parse().ok()?,
        term: numbers.next()?.parse().ok()?,
        stamp: numbers.next()?.parse().ok()?,
        body_crc: numbers.next()?.parse().ok()?,
        end: numbers.next()?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that `message` is written as `expected`, and is read back from that alone.
    fn check<T: Mirrored + Default + PartialEq + std::fmt::Debug>(
        message: &T,
        expected: &[(&str, &str)],
    ) {
        let mut metadata = MetadataMap::new();
        message.write(&mut metadata);
        assert_eq!(metadata.len(), expected.len());
        for (key, value) in expected {
            assert_eq!(metadata.get(*key).unwrap().to_str().unwrap(), *value);
        }

        let mut read = T::default();
        read.read(&metadata);
        assert_eq!(read, *message);
    }

    #[test]
    fn the_metadata_is_that_of_0_1_5() {
        let request = HelloRequest { entry_index: Some(7), ..Default::default() };
        check(&request, &[("raftmq-entry", "7")]);

        let response = HelloResponse {
            stall_ms: Some(0),
            newly_restored: true,
            entry: Some(Fingerprint { index: 7, term: 2, stamp: 1000, body_crc: 99, end: 4096 }),
            ..Default::default()
        };
        let expected = [
            ("raftmq-stall-ms", "0"),
            ("raftmq-newly-restored", "1"),
            ("raftmq-entry", "7 2 1000 99 4096"),
        ];
        check(&response, &expected);
        check(&HelloResponse::default(), &[]);

        let transfer = TransferLeaderRequest { pinned: true, ..Default::default() };
        check(&transfer, &[("raftmq-pinned", "1")]);
    }
}
