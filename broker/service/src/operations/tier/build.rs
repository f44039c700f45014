//! Reads the messages of a planned object from the log.

use bytes::Bytes;
use prost::Message;
use proto::Topic;
use proto::filter::tag_hash;

use super::plan::local_entries;
use crate::machine::MessageRef;
use crate::machine::tier::Object;
use crate::operations::messages::id_hash;
use crate::replica::{Error, MessageReader, ResponseSize, View};
use crate::tier::format::ObjectWriter;

/// Entries read per lock of the state, which blocks applying.
const PAGE: usize = 512;
/// Memory reserved for the index.
const INDEX_BYTES: usize = 16 << 10;

/// The indexed fields of a `v2.Message`. Decoding all would cost more than the rest of an upload.
#[derive(Message)]
struct Indexed {
    #[prost(message, required, tag = "3")]
    system_properties: IndexedProperties,
}

#[derive(Message)]
struct IndexedProperties {
    #[prost(string, repeated, tag = "2")]
    keys: Vec<String>,
    #[prost(string, tag = "3")]
    message_id: String,
}

/// Returns the object's bytes, and completes its record. `None` if a message has expired. Blocks.
pub(super) fn build(
    view: &View,
    topic: &Topic,
    Object { id, record }: &mut Object,
) -> Result<Option<Bytes>, Error> {
    let overhead: usize =
        record.counts.iter().map(|count| *count as usize * ObjectWriter::MESSAGE_OVERHEAD).sum();
    let mut writer =
        ObjectWriter::new(topic, record.message_bytes as usize + overhead + INDEX_BYTES);
    let mut bytes = 0;
    let mut position = u64::MAX;
    let mut indexed = Indexed::default();
    for (queue, mut range) in record.ranges() {
        while !range.is_empty() {
            let Some(entries) = local_entries(view, id.topic, queue, &range, PAGE)? else {
                return Ok(None);
            };
            let mut reader = MessageReader::new(
                view,
                topic,
                entries.iter().map(|entry| MessageRef::new(queue, entry)),
            )?;
            for entry in &entries {
                let message = match reader.read_next(&mut ResponseSize::unlimited())? {
                    Some(message) => message,
                    None if view.is_lost(entry.position) => Bytes::new(),
                    None => return Ok(None),
                };
                indexed.clear();
                // A message that cannot be decoded is kept as it is, without keys.
                let _ = indexed.merge(&message[..]);
                let IndexedProperties { keys, message_id } = &indexed.system_properties;
                let id = (!message_id.is_empty()).then(|| id_hash(message_id));
                writer.add(queue, entry, &message, keys.iter().map(|key| tag_hash(key)).chain(id));
                bytes += entry.len;
                position = position.min(entry.position.0);
                range.start = entry.offset.next();
            }
        }
    }
    record.message_bytes = bytes;
    record.log_position = position;
    Ok(Some(writer.finish(record)))
}
