//! A stored message as a classic client reads it: a record of RocketMQ's CommitLog.
//!
//! ```text
//! size 4 | magic 4 | body CRC 4 | queue 4 | flag 4 | offset 8 | ticket 8 | sysFlag 4 |
//! born time 8 | born host | store time 8 | store host | reconsume times 4 | zero 8 |
//! length 4 | body | length 1 or 2 | topic | length 2 | properties        host: IP 4 or 16 | port 4
//! ```

pub mod transcoder;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bytes::{Buf, BufMut};
use prost::Message as _;

use super::PropertyMap;
use crate::{
    Timestamp, Topic,
    classic::{Classic, Message},
    encoded_message::{Malformed, borrowed::BorrowedMessage},
    v2::MessageType,
};

/// In sysFlag: whether the body is compressed, and how.
pub const COMPRESSION_BITS: i32 = 0x701;
/// A record is usually at most this much longer than the stored message.
pub const USUAL_OVERHEAD: usize = 192;
const COMMITTED: i32 = 0x8;
const BORN_HOST_V6: i32 = 0x10;
const STORE_HOST_V6: i32 = 0x20;
const MAGIC: u32 = 0xdaa3_20a7;
/// The magic of records with a two-byte topic length.
const MAGIC_LONG_TOPIC: u32 = 0xdaa3_20ab;
/// Java decodes a body of length 0 as `null`, but this one as empty.
const EMPTY_ZLIB: &[u8] = &[0x78, 0x9c, 0x03, 0, 0, 0, 0, 1];
/// In sysFlag: compressed, by default with zlib.
const COMPRESSED: i32 = 0x1;
const UNKNOWN_HOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The fields that the access point adds to a message.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    pub ticket: u64,
    /// The broker's address in routes.
    pub store_host: SocketAddr,
    pub cluster: &'a str,
    /// The message is sent with a transaction check.
    pub half: bool,
}

/// Appends the record of `message`.
///
/// # Errors
/// The message has no valid topic or no system properties, or is larger than 4 GiB.
pub fn write(
    message: &Message,
    delivery: Delivery<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    let topic = Topic::from_resource(message.topic.as_ref()).map_err(|_| Malformed)?;
    let topic = super::topic_name(topic.as_str());
    let system = message.system_properties.as_ref().ok_or(Malformed)?;
    let plain = Classic::default();
    let classic = message.classic.as_ref().unwrap_or(&plain);
    let born_host = system.born_host.parse().unwrap_or(UNKNOWN_HOST);
    let encoded = message.encode_to_vec();
    let text = PropertyMap::new(&BorrowedMessage::read(&encoded)?, delivery.cluster).to_text();
    let time = |time: Option<_>| time.map_or(Timestamp(0), |time| Timestamp::from(&time));
    let transactional = system.message_type == i32::from(MessageType::Transaction);
    let record = Record {
        topic,
        queue: system.queue_id,
        offset: system.queue_offset.unwrap_or_default(),
        ticket: delivery.ticket,
        flag: classic.flag,
        compression: classic.compression,
        is_committed: transactional && !delivery.half,
        born: (time(system.born_timestamp), born_host),
        stored: (time(system.store_timestamp), delivery.store_host),
        reconsume_times: classic.reconsume_times,
        body: &message.body,
        properties: &text,
    };
    record.write(out)
}

/// Splits the first record off `input`, and returns its queue offset and its properties; `None` if
/// it is truncated.
pub fn split_properties<'a>(input: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    split(input).map(|parts| (parts.offset, parts.properties))
}

/// The parts of a record that tools read.
#[derive(Debug)]
pub struct Parts<'a> {
    pub offset: u64,
    pub stored: Timestamp,
    pub body: &'a [u8],
    pub properties: &'a [u8],
}

/// Splits the first record off `input`; `None` if it is truncated.
pub fn split<'a>(input: &mut &'a [u8]) -> Option<Parts<'a>> {
    let size = input.get(..4)?.get_u32() as usize;
    let record = input.split_off(..size)?;
    let magic = record.get(4..8)?.get_u32();
    let offset = record.get(20..28)?.get_u64();
    let sys_flag = record.get(36..40)?.get_i32();
    let stored = record.get(if sys_flag & BORN_HOST_V6 == 0 { 56..64 } else { 68..76 })?.get_u64();
    let ipv6_hosts = (sys_flag & (BORN_HOST_V6 | STORE_HOST_V6)).count_ones();
    let mut rest = record.get(84 + 12 * ipv6_hosts as usize..)?;
    let mut field = |length_bytes| {
        let length = usize::try_from(rest.try_get_uint(length_bytes).ok()?).ok()?;
        rest.split_off(..length)
    };
    let body = field(4)?;
    let _topic = field(if magic == MAGIC_LONG_TOPIC { 2 } else { 1 })?;
    Some(Parts { offset, stored: Timestamp(stored), body, properties: field(2)? })
}

struct Record<'a> {
    topic: &'a str,
    queue: i32,
    offset: i64,
    ticket: u64,
    flag: i32,
    compression: i32,
    is_committed: bool,
    born: (Timestamp, SocketAddr),
    stored: (Timestamp, SocketAddr),
    reconsume_times: i32,
    body: &'a [u8],
    properties: &'a [u8],
}

impl Record<'_> {
    fn write(&self, out: &mut Vec<u8>) -> Result<(), Malformed> {
        let bit = |set: bool, bit: i32| if set { bit } else { 0 };
        let (compression, body) = match self.body {
            [] => (COMPRESSED, EMPTY_ZLIB),
            body => (self.compression, body),
        };
        let sys_flag = compression & COMPRESSION_BITS
            | bit(self.is_committed, COMMITTED)
            | bit(self.born.1.ip().to_canonical().is_ipv6(), BORN_HOST_V6)
            | bit(self.stored.1.ip().to_canonical().is_ipv6(), STORE_HOST_V6);
        let short_topic = i8::try_from(self.topic.len());

        let start = out.len();
        out.put_u32(0);
        out.put_u32(if short_topic.is_ok() { MAGIC } else { MAGIC_LONG_TOPIC });
        out.put_u32(crc32fast::hash(body) & 0x7fff_ffff);
        out.put_i32(self.queue);
        out.put_i32(self.flag);
        out.put_i64(self.offset);
        out.put_u64(self.ticket);
        out.put_i32(sys_flag);
        for (time, host) in [self.born, self.stored] {
            out.put_u64(time.0);
            put_host(out, host);
        }
        out.put_i32(self.reconsume_times);
        out.put_u64(0);
        out.put_u32(length(body.len())?);
        out.put_slice(body);
        match short_topic {
            Ok(length) => out.put_i8(length),
            Err(_) => out.put_u16(length(self.topic.len())?),
        }
        out.put_slice(self.topic.as_bytes());
        out.put_u16(length(self.properties.len())?);
        out.put_slice(self.properties);
        let size: u32 = length(out.len() - start)?;
        out[start..start + 4].copy_from_slice(&size.to_be_bytes());
        Ok(())
    }
}

fn length<T: TryFrom<usize>>(length: usize) -> Result<T, Malformed> {
    length.try_into().map_err(|_| Malformed)
}

fn put_host(out: &mut Vec<u8>, host: SocketAddr) {
    match host.ip().to_canonical() {
        IpAddr::V4(ip) => out.put_slice(&ip.octets()),
        IpAddr::V6(ip) => out.put_slice(&ip.octets()),
    }
    out.put_u32(host.port().into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_found_behind_hosts_and_topics_of_either_length() {
        for (host, topic) in [("10.0.0.1:1", "t"), ("[::1]:1", &"t".repeat(200))] {
            let at = (Timestamp(1), host.parse().unwrap());
            let mut bytes = Vec::new();
            let record = Record {
                topic,
                queue: 1,
                offset: 7,
                ticket: 2,
                flag: 0,
                compression: 0,
                is_committed: true,
                born: at,
                stored: at,
                reconsume_times: 0,
                body: b"body",
                properties: b"text",
            };
            record.write(&mut bytes).unwrap();
            let mut input = &bytes[..];
            assert_eq!(split_properties(&mut input), Some((7, &b"text"[..])));
            assert!(input.is_empty());
            assert!((0..bytes.len()).all(|end| split_properties(&mut &bytes[..end]).is_none()));
        }
    }
}
