//! Message queries: by id, key, time, offset or ticket, and the key index behind them.

pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
