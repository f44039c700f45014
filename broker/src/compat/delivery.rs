//! Long polls, reservations and byte budgets on the leader.

pub use gateway_core::capacity::{Budget, Lease};

pub use crate::operations::delivery::pop::reservations::{
    QueueReservation, Reservation, ReservationTable, Reservations, ReservedOffsets,
};
pub use crate::replica::signals::long_poll::{LongPolls, SubscriptionKey, TooManyWaiters, WaitId};
pub use crate::replica::signals::pull_waiters::{PullWaiter, PullWaiters};
pub use crate::replica::signals::receive_waiters::{ReceiveWaiter, ReceiveWaiters};

#[doc(hidden)]
pub use self::{
    PullWaiter as Reader, PullWaiters as Readers, QueueReservation as Marked,
    ReceiveWaiter as Wait, ReceiveWaiters as Waiting, ReservationTable as Lane,
    Reservations as Lanes, ReservedOffsets as Marks, SubscriptionKey as Place,
    TooManyWaiters as Full,
};
