//! The leader's operations on dead letters and retries.

mod dead_letter;
mod move_retries;
mod resend;
mod retry;
