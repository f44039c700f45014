//! Long polls, reservations and byte budgets on the leader.

pub use crate::delivery::{
    budget::{Budget, Lease},
    lanes::{QueueReservation, Reservation, ReservationTable, Reservations, ReservedOffsets},
    long_poll::{LongPolls, SubscriptionKey, TooManyWaiters, WaitId},
    readers::{PullWaiter, PullWaiters},
    waiting::{ReceiveWaiter, ReceiveWaiters},
};

#[doc(hidden)]
pub use self::{
    PullWaiter as Reader, PullWaiters as Readers, QueueReservation as Marked,
    ReceiveWaiter as Wait, ReceiveWaiters as Waiting, ReservationTable as Lane,
    Reservations as Lanes, ReservedOffsets as Marks, SubscriptionKey as Place,
    TooManyWaiters as Full,
};
