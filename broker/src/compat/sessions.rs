//! The registry of connected clients.

pub use crate::operations::clients::channels::{ClientChannels, DownSender, SessionId};
pub use crate::operations::clients::registry::{
    CLIENT_TIMEOUT, Client, Clients, Conflict, Departed,
};
pub use crate::operations::delivery::in_flight::unconfirmed::{
    DeliveryBatch, Outgoing, ResponseOutcome, UnconfirmedDeliveries,
};

#[doc(hidden)]
pub use self::{
    CLIENT_TIMEOUT as SILENCE, ClientChannels as Couriers, DeliveryBatch as Parcel,
    ResponseOutcome as End, UnconfirmedDeliveries as HandedOut,
};
