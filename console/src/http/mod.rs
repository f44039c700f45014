//! The routes, and the state that all requests share.

mod guard;
mod login;
mod params;
mod tokens;
mod visit;

use std::{net::IpAddr, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{StatusCode, header::CONTENT_TYPE},
    middleware,
    response::Response,
    routing::{get, post},
};
use gateway::auth::Authorizer;

use self::{login::Session, tokens::Tokens};
pub(crate) use self::{
    params::{Params, link},
    visit::Visit,
};
use crate::{
    actions::{self, Pending},
    api::{Problem, Services},
    pages,
    view::History,
};

/// From a request's header to its response.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const SESSIONS: usize = 1024;
const SESSION_LIFETIME: Duration = Duration::from_hours(8);
/// Actions that wait for their confirmation.
const PENDING_ACTIONS: usize = 128;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(10);

/// The connection of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) ip: IpAddr,
    pub(crate) tls: bool,
}

pub(crate) struct App {
    services: Arc<Services>,
    /// `None` while `auth.mode` is off.
    authorizer: Option<Arc<Authorizer>>,
    /// Accepted in the Host header, besides IP addresses.
    hosts: Vec<String>,
    /// Has the port in it, because browsers share cookies between the ports of a host.
    cookie_name: String,
    sessions: Tokens<Session>,
    pub(crate) read_only: bool,
    pub(crate) pending: Tokens<Pending>,
    pub(crate) history: History,
}

impl App {
    pub(crate) fn new(
        services: Services,
        authorizer: Option<Arc<Authorizer>>,
        hosts: Vec<String>,
        port: u16,
        read_only: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            services: Arc::new(services),
            authorizer,
            hosts,
            cookie_name: format!("raftmq_session_{port}"),
            sessions: Tokens::new(SESSIONS, SESSION_LIFETIME),
            read_only,
            pending: Tokens::new(PENDING_ACTIONS, CONFIRMATION_TIMEOUT),
            history: History::default(),
        })
    }
}

pub(crate) fn router(app: Arc<App>) -> Router {
    let asset = |kind: &'static str, text: &'static str| {
        get(move || std::future::ready(([(CONTENT_TYPE, kind)], text)))
    };
    Router::new()
        .route("/", get(pages::cluster::show))
        .route("/topics", get(pages::topics::list))
        .route("/topic", get(pages::topics::show))
        .route("/groups", get(pages::groups::list))
        .route("/group", get(pages::groups::show))
        .route("/clients", get(pages::clients::list))
        .route("/messages", get(pages::search::show))
        .route("/message", get(pages::message::show))
        .route("/dead-letters", get(pages::dead_letters::list))
        .route("/timers", get(pages::timers::list))
        .route("/transactions", get(pages::transactions::list))
        .route("/users", get(pages::users::list))
        .route("/actions/{action}", get(actions::form).post(actions::preview))
        .route("/confirm", post(actions::confirm))
        .route("/login", get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route("/console.css", asset("text/css", include_str!("../../assets/console.css")))
        .route("/console.js", asset("text/javascript", include_str!("../../assets/console.js")))
        .route("/icon.svg", asset("image/svg+xml", include_str!("../../assets/icon.svg")))
        .fallback(not_found)
        .layer(middleware::from_fn_with_state(Arc::clone(&app), guard::check))
        .with_state(app)
}

async fn not_found(visit: Visit) -> Response {
    visit.fail(Problem::new(StatusCode::NOT_FOUND, "there is no such page"))
}
