//! The fields of a message that several commands show.

use std::collections::HashMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use proto::{admin::StoredMessage, v2};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Content {
    pub(super) tag: Option<String>,
    pub(super) keys: Vec<String>,
    properties: HashMap<String, String>,
    pub(super) body: String,
    /// `body` is text, so a body that is not UTF-8 is given here too.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
}

impl Content {
    pub(super) fn new(
        tag: Option<&str>,
        keys: &[String],
        properties: &HashMap<String, String>,
        body: &[u8],
    ) -> Self {
        Self {
            tag: tag.map(str::to_owned),
            keys: keys.to_vec(),
            properties: properties.clone(),
            body: String::from_utf8_lossy(body).into_owned(),
            body_base64: str::from_utf8(body).is_err().then(|| STANDARD.encode(body)),
        }
    }

    pub(super) fn of(message: &v2::Message) -> Self {
        let system = message.system_properties.clone().unwrap_or_default();
        Self::new(system.tag.as_deref(), &system.keys, &message.user_properties, &message.body)
    }
}

pub(super) fn system_properties(stored: &StoredMessage) -> Option<&v2::SystemProperties> {
    stored.message.as_ref()?.system_properties.as_deref()
}

pub(super) fn id_of(stored: &StoredMessage) -> &str {
    system_properties(stored).map_or("", |system| &system.message_id)
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
