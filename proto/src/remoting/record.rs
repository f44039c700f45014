//! A stored message as a classic client reads it: a record of RocketMQ's CommitLog.
//!
//! ```text
//! size 4 | magic 4 | body CRC 4 | queue 4 | flag 4 | offset 8 | ticket 8 | sysFlag 4 |
//! born time 8 | born host | store time 8 | store host | reconsume times 4 | zero 8 |
//! length 4 | body | length 1 or 2 | topic | length 2 | properties        host: IP 4 or 16 | port 4
//! ```

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bytes::BufMut;

use super::PropertyMap;
use crate::{
    Timestamp, Topic,
    classic::{Classic, Message},
    encoded_message::Malformed,
    v2::MessageType,
};

/// In sysFlag: whether the body is compressed, and how.
pub const COMPRESSION_BITS: i32 = 0x701;
const COMMITTED: i32 = 0x8;
const BORN_HOST_V6: i32 = 0x10;
const STORE_HOST_V6: i32 = 0x20;
const MAGIC: u32 = 0xdaa3_20a7;
/// The magic of records with a two-byte topic length.
const MAGIC_LONG_TOPIC: u32 = 0xdaa3_20ab;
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
    let text = PropertyMap::new(message, delivery.cluster).to_text();
    let time = |time: Option<_>| time.map_or(0, |time| Timestamp::from(&time).0);
    let bit = |set: bool, bit: i32| if set { bit } else { 0 };
    let transactional = system.message_type == i32::from(MessageType::Transaction);
    let sys_flag = classic.compression & COMPRESSION_BITS
        | bit(transactional && !delivery.half, COMMITTED)
        | bit(born_host.ip().to_canonical().is_ipv6(), BORN_HOST_V6)
        | bit(delivery.store_host.ip().to_canonical().is_ipv6(), STORE_HOST_V6);
    let short_topic = i8::try_from(topic.len());

    let start = out.len();
    out.put_u32(0);
    out.put_u32(if short_topic.is_ok() { MAGIC } else { MAGIC_LONG_TOPIC });
    out.put_u32(crc32fast::hash(&message.body) & 0x7fff_ffff);
    out.put_i32(system.queue_id);
    out.put_i32(classic.flag);
    out.put_i64(system.queue_offset.unwrap_or_default());
    out.put_u64(delivery.ticket);
    out.put_i32(sys_flag);
    out.put_u64(time(system.born_timestamp));
    put_host(out, born_host);
    out.put_u64(time(system.store_timestamp));
    put_host(out, delivery.store_host);
    out.put_i32(classic.reconsume_times);
    out.put_u64(0);
    out.put_u32(length(message.body.len())?);
    out.put_slice(&message.body);
    match short_topic {
        Ok(length) => out.put_i8(length),
        Err(_) => out.put_u16(length(topic.len())?),
    }
    out.put_slice(topic.as_bytes());
    out.put_u16(length(text.len())?);
    out.put_slice(text.as_bytes());
    let size: u32 = length(out.len() - start)?;
    out[start..start + 4].copy_from_slice(&size.to_be_bytes());
    Ok(())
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
