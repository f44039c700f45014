//! The parts of a stored message that a file needs, beside those of the gRPC protocol.

use bytes::Bytes;
use prost::Message as _;
use proto::admin::{BrowsedMessage, CompressedBody};
use proto::classic::{self, Classic};
use proto::encoded_message::{EncodedMessage, Malformed};
use proto::v2;

/// Both forms of a body must fit one response.
const MAX_BOTH_BYTES: usize = 48 << 20;

pub(crate) struct FileParts {
    classic: Classic,
    /// An import needs it to store the same message: deduplication and limits see the stored bytes.
    pub(crate) compressed: Option<CompressedBody>,
}

impl FileParts {
    /// Decodes a message that was packed from `stored`.
    pub(crate) fn split(packed: Bytes, stored: &Bytes) -> Result<(v2::Message, Self), Malformed> {
        let (message, classic) = split_classic_part(classic::Message::decode(packed)?);
        let original = EncodedMessage::read(stored)?;
        let is_compressed = original.classic_compression() != 0 || original.is_gzip();
        let fits = original.body().len() + message.body.len() <= MAX_BOTH_BYTES;

        let compressed = (is_compressed && fits).then(|| CompressedBody {
            body: stored.slice_ref(original.body()),
            sys_flag: original.classic_compression(),
        });
        Ok((message, Self { classic, compressed }))
    }

    pub(crate) fn add_to(self, message: &mut BrowsedMessage) {
        message.flag = self.classic.flag;
        message.reserved_properties = self.classic.properties;
        message.compressed = self.compressed;
    }
}

pub(crate) fn split_classic_part(message: classic::Message) -> (v2::Message, Classic) {
    let classic::Message { topic, user_properties, system_properties, body, classic } = message;
    let system_properties = system_properties.map(Box::new);
    (v2::Message { topic, user_properties, system_properties, body }, classic.unwrap_or_default())
}
