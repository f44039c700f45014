//! Message properties, sizes and delay levels.
