//! Operations on lite topics.

mod admin;
mod receive;
mod subscribe;
