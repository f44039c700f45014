//! The limits of `ImportMessages`, and the checks of a message that need no broker.

use crate::{MessageGroup, MessageId, classic::Message, message, remoting, v2};

/// Messages in one request.
pub const MESSAGES: usize = 1000;

/// Ends each property of a classic message.
const PROPERTY_END: char = '\u{2}';
/// Ends its name.
const NAME_END: char = '\u{1}';

/// Checks that clients of both protocols can receive the message.
///
/// # Errors
/// They cannot, or it is a half message.
pub fn check(message: &Message) -> Result<(), &'static str> {
    let system = message.system_properties.as_ref().ok_or("it has no system properties")?;
    if MessageId::check(&system.message_id).is_err() {
        return Err("its id is empty, too long, or has a character that no id has");
    }
    if system.message_type() == v2::MessageType::Transaction {
        return Err("a half message cannot be imported");
    }
    let present = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    if present(&system.message_group).is_some_and(|group| MessageGroup::check(&group).is_err()) {
        return Err("its message group is too long, blank, or has a control character");
    }
    if present(&system.lite_topic).is_some_and(|topic| message::check_lite_topic(&topic).is_err()) {
        return Err("its lite topic is no valid name");
    }
    if system.priority.is_some_and(|priority| priority < 0) {
        return Err("its priority is negative");
    }
    if message.user_properties.keys().any(|name| message::is_reserved(name)) {
        return Err("it has a property whose name RocketMQ reserves, such as TAGS or KEYS");
    }
    let reserved = message.classic.iter().flat_map(|classic| &classic.properties);
    let properties = message.user_properties.iter().chain(reserved);
    let names = properties.clone().map(|(name, _)| name);
    let values = properties.map(|(_, value)| value);
    let values = values.chain(&system.tag).chain(&system.keys).chain(&system.trace_context);
    if names.clone().any(|name| name.contains(NAME_END))
        || names.clone().chain(values.clone()).any(|text| text.contains(PROPERTY_END))
    {
        return Err("a property holds U+0001 or U+0002, which separate properties");
    }
    if names.chain(values).map(String::len).sum::<usize>() > remoting::PROPERTIES_BYTES {
        return Err("its properties, tag and keys exceed the limit of 31.5 KiB");
    }
    Ok(())
}
