//! The hashes under which a message is found.

use proto::{
    encoded_message::borrowed::BorrowedMessage, filter::stored_tag_hash, tag_hash,
    v2::SystemProperties,
};

use crate::machine::NewMessage;

/// Marks a message with keys that are not indexed. Every query by key reads such messages.
pub(crate) const MORE_KEYS: u64 = u64::from_be_bytes(*b"morekeys");
/// The messages and hashes of an append that indexes all keys stay below this size.
const MAX_COMMAND_BYTES: usize = 6 << 20;

/// The hashes of a message's keys, and last that of its id.
pub(crate) fn hashes(system: Option<&SystemProperties>) -> Vec<u64> {
    let Some(SystemProperties { keys, message_id, .. }) = system else { return Vec::new() };
    let id = (!message_id.is_empty()).then(|| id_hash(message_id));
    keys.iter().map(|key| tag_hash(key)).chain(id).collect()
}

/// Like [`hashes`], for a stored message.
pub(crate) fn stored_hashes(message: &BorrowedMessage<'_>) -> Vec<u64> {
    let id = Some(message.message_id()).filter(|id| !id.is_empty());
    message.keys().map(stored_tag_hash).chain(id.map(stored_tag_hash).map(mark_as_id)).collect()
}

/// The index hash of a message id. Ids share the key index, so this must differ from the hash of an
/// equal key.
pub(crate) fn id_hash(message_id: &str) -> u64 {
    mark_as_id(tag_hash(message_id))
}

/// Turns the tag hash of a message id into its [`id_hash`].
pub(crate) fn mark_as_id(hash: u64) -> u64 {
    const MARK: u64 = 0x6964_0000_0000_6964;
    hash ^ MARK
}

/// Replaces the hashes beyond [`NewMessage::MAX_KEYS`] with [`MORE_KEYS`], and keeps the id's.
pub(crate) fn shorten(hashes: &mut Vec<u64>) {
    if hashes.len() > NewMessage::MAX_KEYS {
        hashes.splice(NewMessage::MAX_KEYS - 2..hashes.len() - 1, [MORE_KEYS]);
    }
}

/// Whether these messages need `AppendManyKeys`, and fit one.
pub(crate) fn has_many(messages: &[NewMessage]) -> bool {
    let most = messages.iter().map(|message| message.key_hashes.len()).max().unwrap_or(0);
    let bytes =
        messages.iter().map(|message| message.bytes.len() + size_of_val(&message.key_hashes[..]));
    (NewMessage::MAX_KEYS + 1..=u16::MAX.into()).contains(&most)
        && bytes.sum::<usize>() < MAX_COMMAND_BYTES
}
