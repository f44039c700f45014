//! Heartbeats, commits and resets of classic consumers.
