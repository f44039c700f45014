//! The leader's operations on dead letters and retries.

mod dead_letter;
mod resend;
mod retry;
