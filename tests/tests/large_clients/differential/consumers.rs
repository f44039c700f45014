//! Offsets, resets and heartbeats of consumers.
