//! The web console: an adapter from HTTP to the admin API, served by brokers and NameServers.
//!
//! Pages are rendered on the server. Every call is made as the logged-in user, so the gateway
//! authorizes and audits it like any other. See `docs/operations/console.md`.
//!
//! | module | purpose |
//! |---|---|
//! | `config`, `server` | the settings; the port and its connections |
//! | `routes` | maps paths to handlers |
//! | `http` | shared state, the checks on every request, login |
//! | `api`, `problem` | calls the admin API for one user; its failures |
//! | `pages` | the handlers that only read |
//! | `actions`, `plan` | changes: form, confirmation, execution |
//! | `locale` | translations and the time zone |
//! | `view` | templates, formatting and charts |
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod actions;
mod api;
mod config;
mod http;
mod locale;
mod pages;
mod plan;
mod problem;
mod routes;
mod server;
mod view;

pub use self::{
    config::{CONSOLE_KEY, DEV_ADDRESS, HOSTS_KEY, check_hosts},
    server::Console,
};
