//! Reads the records in a response; [`proto::remoting::record`] has their layout.

use bytes::Buf;

use crate::client::body;
use crate::history::Entry;

const BORN_HOST_V6: u32 = 0x10;
const STORE_HOST_V6: u32 = 0x20;

/// The intact messages, and descriptions of the others.
pub(super) fn read(mut input: &[u8]) -> (Vec<Entry>, Vec<String>) {
    let mut entries = Vec::new();
    let mut corrupt = Vec::new();
    while !input.is_empty() {
        let Some((offset, body)) = next(&mut input) else {
            corrupt.push("a truncated record".to_owned());
            break;
        };
        match body::message(body) {
            Some(id) => entries.push(Entry { offset, id }),
            None => corrupt.push(format!("the record at {offset}")),
        }
    }
    (entries, corrupt)
}

/// The ticket of each intact message, by which a consumer sends it back.
#[cfg(feature = "suite")]
pub(super) fn tickets(mut input: &[u8]) -> impl Iterator<Item = (crate::Message, u64)> {
    const TICKET_AT: usize = 28;
    let records = std::iter::from_fn(move || {
        let ticket = input.get(TICKET_AT..)?.try_get_u64().ok()?;
        let (_, body) = next(&mut input)?;
        Some(body::message(body).map(|id| (id, ticket)))
    });
    records.flatten()
}

/// Takes a record off `input`, and returns its queue offset and its body.
fn next<'a>(input: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    const QUEUE_OFFSET_AT: usize = 20;
    const SYS_FLAG_AT: usize = 36;
    /// With two IPv4 hosts.
    const BODY_LENGTH_AT: usize = 84;
    const LONGER_IN_V6: usize = 12;
    let size = u32::from_be_bytes(*input.first_chunk()?) as usize;
    let record = input.split_off(..size)?;
    let offset = record.get(QUEUE_OFFSET_AT..)?.try_get_u64().ok()?;
    let flags = record.get(SYS_FLAG_AT..)?.try_get_u32().ok()?;
    let hosts_in_v6 = (flags & (BORN_HOST_V6 | STORE_HOST_V6)).count_ones() as usize;
    let mut rest = record.get(BODY_LENGTH_AT + hosts_in_v6 * LONGER_IN_V6..)?;
    let length = rest.try_get_u32().ok()? as usize;
    Some((offset, rest.get(..length)?))
}
