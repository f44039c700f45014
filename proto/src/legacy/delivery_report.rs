//! Legacy encoding: a flag in the highest bit of `Answer.call`.

/// In a report's call number, marks the other bits as the delivery id of a response that a push
/// consumer has read completely. Unlike a call number, every leader knows it.
pub const DELIVERY_REPORT: u64 = 1 << 63;
