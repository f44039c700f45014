//! Applies the commands of dead letters and retries.

mod dead_letter;
mod exclusive;
mod expired;
mod move_retries;
mod redrive;
mod resend;
mod send_back;
