//! Applies the commands of dead letters and retries.

mod dead_letter;
mod exclusive;
mod expired;
mod redrive;
mod send_back;
