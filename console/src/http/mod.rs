//! The HTTP layer: shared state, the checks on every request, login and request parameters.

mod app;
pub(crate) mod guard;
pub(crate) mod login;
mod names;
mod params;
pub(crate) mod preferences;
mod request;
mod session;
mod throttle;
mod tokens;

pub(crate) use self::{
    app::App,
    guard::REQUEST_TIMEOUT,
    params::{Params, link},
    request::{PAGE_ROWS, RequestContext},
    session::Peer,
};
