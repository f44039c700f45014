//! The commands of delivery, and their encoding.

pub(crate) mod confirm;
pub(crate) mod in_flight;
pub(crate) mod pop;
pub(crate) mod pop_fifo;
