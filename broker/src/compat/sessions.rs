//! The registry of connected clients.

pub use crate::{
    clients::ops::{
        channels::{ClientChannels, DownSender, SessionId},
        registry::{CLIENT_TIMEOUT, Client, Clients, Conflict, Departed},
    },
    delivery::ops::unconfirmed::{DeliveryBatch, Outgoing, ResponseOutcome, UnconfirmedDeliveries},
};

#[doc(hidden)]
pub use self::{
    CLIENT_TIMEOUT as SILENCE, ClientChannels as Couriers, DeliveryBatch as Parcel,
    ResponseOutcome as End, UnconfirmedDeliveries as HandedOut,
};
