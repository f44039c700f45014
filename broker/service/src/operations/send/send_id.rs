//! The id by which a gRPC client's retry is recognised, in every topic.

use md5::{Digest, Md5};
use proto::placement::Digests;
use proto::{ClientId, Topic, message, v2};

use super::SendOps;
use super::target::Target;

impl SendOps {
    pub(super) fn send_id(
        &self,
        client: &ClientId,
        target: &Target,
        message: &v2::Message,
        encoded: &[u8],
    ) -> Option<u128> {
        let id = by_body(client, &target.topic, message.system_properties.as_ref()?, message);

        // Data of feature level 9 or lower has this as the whole id, and a retry may follow the upgrade.
        if matches!(self.view.read(|state| state.knows_send(id)), Ok(true)) {
            return Some(id);
        }

        // Threads can share even their client id. Their messages may then differ only in a key.
        Some(id ^ u128::from(Digests::of_encoded(encoded)?.content))
    }
}

/// Identifies one logical send across a client's retries. Message ids alone are not enough:
/// containers with the same address and process id generate the same ones.
fn by_body(
    client: &ClientId,
    topic: &Topic,
    system: &v2::SystemProperties,
    message: &v2::Message,
) -> u128 {
    let body = &message.body;
    let mut hash = Md5::new();
    for text in [client.as_str(), topic.as_str(), &system.message_id] {
        hash.update(u64::try_from(text.len()).unwrap_or(u64::MAX).to_be_bytes());
        hash.update(text.as_bytes());
    }
    hash.update(u64::try_from(body.len()).unwrap_or(u64::MAX).to_be_bytes());
    hash.update(crc32fast::hash(body).to_be_bytes());
    // A retry's response uses the retry's delivery time, so that must equal the original's.
    if let Some(due) = message::delivery_time(message) {
        hash.update(due.0.to_be_bytes());
    }
    u128::from_be_bytes(hash.finalize().into())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn key(client: &str, topic: &str, id: &str, body: &[u8]) -> u128 {
        let system = v2::SystemProperties { message_id: id.into(), ..Default::default() };
        let client = client.parse().expect("a client id");
        let message = v2::Message { body: Bytes::copy_from_slice(body), ..Default::default() };
        by_body(&client, &topic.parse().expect("a topic"), &system, &message)
    }

    #[test]
    fn a_repeated_send_has_the_same_key_and_another_send_another() {
        let first = key("c", "t", "id", b"body");
        assert_eq!(first, key("c", "t", "id", b"body"));
        let others = [
            key("d", "t", "id", b"body"),
            key("c", "u", "id", b"body"),
            key("c", "t", "ie", b"body"),
            key("c", "t", "id", b"bodz"),
            key("ct", "i", "d", b"body"),
        ];
        for other in others {
            assert_ne!(first, other);
        }
    }

    /// Leaders of different versions must agree, or a retry across an upgrade is stored twice.
    #[test]
    fn keys_never_change() {
        assert_eq!(key("c", "t", "id", b"body"), 0xa00e_3a57_6b18_f024_2bdc_011e_1792_daa3);
    }
}
