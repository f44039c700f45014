//! Measures the messages of a gRPC request as their bytes arrive, without buffering or decoding
//! them. A list entry can take two bytes on the wire and a hundred in memory, so entries are counted
//! as well as bytes.

use std::collections::HashMap;

use prost_types::{DescriptorProto, field_descriptor_proto::Label};
use tonic::Status;

use crate::auth::limit::Limit;

/// The compression flag and the length that precede a message.
pub(super) const PREFIX_BYTES: usize = 5;
const VARINT_BYTES: usize = 10;
/// The smallest list entry: a key and a length.
const ENTRY_BYTES: usize = 2;
/// A field that holds an encoded message as bytes, and the type of that message.
const EMBEDDED: (&str, &str, &str) =
    (".raftmq.produce.v1.Send", "messages", ".apache.rocketmq.v2.Message");

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Exceeded {
    #[error("the request has {found} bytes, over this RPC's limit of {max}")]
    Bytes { found: usize, max: usize },
    #[error("the request has more list entries than this RPC's limit of {max}")]
    Entries { max: usize },
    #[error("the decompressed request has more bytes than this RPC's limit of {max}")]
    Decompressed { max: usize },
}

impl From<Exceeded> for Status {
    fn from(exceeded: Exceeded) -> Self {
        Self::out_of_range(exceeded.to_string())
    }
}

/// The fields of a message type that are lists or hold some.
#[derive(Debug, Default)]
pub(super) struct Shape(Vec<Field>);

#[derive(Debug)]
struct Field {
    number: u64,
    is_list: bool,
    shape: Shape,
}

impl Shape {
    /// `types` are by full name. The type must not be recursive.
    pub(super) fn of(name: &str, types: &HashMap<String, &DescriptorProto>) -> Self {
        let fields = types.get(name).into_iter().flat_map(|message| &message.field).map(|field| {
            let is_embedded = (name, field.name()) == (EMBEDDED.0, EMBEDDED.1);
            Field {
                number: field.number().unsigned_abs().into(),
                is_list: field.label() == Label::Repeated,
                shape: Self::of(if is_embedded { EMBEDDED.2 } else { field.type_name() }, types),
            }
        });
        Self(fields.filter(|field| field.is_list || !field.shape.0.is_empty()).collect())
    }
}

#[derive(Debug, Clone, Copy)]
enum Expect<'a> {
    Prefix,
    Key,
    Varint,
    /// The length of a value; with a shape, of a message that has lists.
    Length(Option<&'a Shape>),
}

/// The position in a stream of requests.
#[derive(Debug)]
pub(super) struct Scanner<'a> {
    limit: Limit,
    root: &'a Shape,
    /// The messages being read, outermost first, each with the position of its end.
    open: Vec<(&'a Shape, usize)>,
    /// Position in the request after the bytes to skip.
    at: usize,
    skip: usize,
    expect: Expect<'a>,
    /// The number being read, and its bytes so far.
    number: (u64, usize),
    entries: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(root: &'a Shape, limit: Limit) -> Self {
        let open = Vec::new();
        let expect = Expect::Prefix;
        Self { limit, root, open, at: 0, skip: 0, expect, number: (0, 0), entries: 0 }
    }

    /// Takes the next bytes of the stream.
    pub(super) fn scan(&mut self, mut bytes: &[u8]) -> Result<(), Exceeded> {
        loop {
            let skipped = self.skip.min(bytes.len());
            self.skip -= skipped;
            let Some((&byte, rest)) = bytes[skipped..].split_first() else { return Ok(()) };
            bytes = rest;
            match self.expect {
                Expect::Prefix => self.prefix(byte)?,
                _ => self.varint(byte),
            }
            if self.entries > self.limit.entries {
                return Err(Exceeded::Entries { max: self.limit.entries });
            }
            while matches!(self.expect, Expect::Key) && self.number.1 == 0 && self.left() == 0 {
                self.open.pop();
                if self.open.is_empty() {
                    self.expect = Expect::Prefix;
                }
            }
        }
    }

    /// The bytes received of a request that is not complete.
    pub(super) fn incomplete_bytes(&self) -> usize {
        if self.open.is_empty() && self.skip == 0 { 0 } else { self.at - self.skip }
    }

    /// Bytes left in the innermost message.
    fn left(&self) -> usize {
        self.open.last().map_or(0, |(_, end)| end - self.at)
    }

    fn prefix(&mut self, byte: u8) -> Result<(), Exceeded> {
        self.number = (self.number.0 << 8 | u64::from(byte), self.number.1 + 1);
        if self.number.1 < PREFIX_BYTES {
            return Ok(());
        }
        let length = std::mem::take(&mut self.number).0 & u64::from(u32::MAX);
        let found = usize::try_from(length).unwrap_or(usize::MAX);
        let max = self.limit.bytes;
        if found > max {
            return Err(Exceeded::Bytes { found, max });
        }
        self.at = 0;
        self.entries = 0;
        self.expect = Expect::Key;
        self.open.push((self.root, found));
        Ok(())
    }

    fn varint(&mut self, byte: u8) {
        self.at += 1;
        let (value, bytes) = self.number;
        self.number = (value | u64::from(byte & 0x7f) << (7 * bytes), bytes + 1);
        let is_valid = if byte < 0x80 {
            let (value, _) = std::mem::take(&mut self.number);
            self.complete(value)
        } else {
            self.number.1 < VARINT_BYTES
        };
        let is_within_field = self.number.1 > 0 || !matches!(self.expect, Expect::Key);
        if !is_valid || (is_within_field && self.left() == 0) {
            self.give_up();
        }
    }

    /// Acts on a complete varint. False if the message is malformed.
    fn complete(&mut self, value: u64) -> bool {
        match std::mem::replace(&mut self.expect, Expect::Key) {
            Expect::Key => {
                let fields = self.open.last().map_or(&[][..], |(shape, _)| &shape.0);
                let field = fields.iter().find(|field| field.number == value >> 3);
                self.entries += usize::from(field.is_some_and(|field| field.is_list));
                let shape = field.map(|field| &field.shape).filter(|shape| !shape.0.is_empty());
                // By wire type.
                match value & 7 {
                    0 => self.expect = Expect::Varint,
                    1 => return self.pass(8),
                    2 => self.expect = Expect::Length(shape),
                    5 => return self.pass(4),
                    _ => return false,
                }
                true
            }
            Expect::Length(shape) => match (usize::try_from(value), shape) {
                (Ok(length), Some(shape)) if length <= self.left() => {
                    self.open.push((shape, self.at + length));
                    true
                }
                (length, _) => length.is_ok_and(|length| self.pass(length)),
            },
            Expect::Varint | Expect::Prefix => true,
        }
    }

    /// Skips a value. False if it does not fit its message.
    fn pass(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.left();
        if fits {
            self.at += bytes;
            self.skip = bytes;
        }
        fits
    }

    /// Leaves a malformed request to the decoder, which may read on before it notices. So the rest
    /// counts as if it were all entries.
    fn give_up(&mut self) {
        self.open.truncate(1);
        self.entries += self.left() / ENTRY_BYTES;
        self.number = (0, 0);
        self.expect = Expect::Key;
        self.pass(self.left());
    }
}
