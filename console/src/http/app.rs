//! The state that all requests share.

use std::{sync::Arc, time::Duration};

use gateway_core::auth::Authorizer;

use super::{session::Session, throttle::Throttle, tokens::Tokens};
use crate::{api::Services, plan::Pending};

const SESSIONS: usize = 1024;
const SESSION_LIFETIME: Duration = Duration::from_hours(8);
/// Actions that wait for their confirmation, or were lately confirmed.
const PENDING_ACTIONS: usize = 128;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) struct App {
    pub(super) services: Arc<Services>,
    /// `None` while `auth.mode` is off.
    pub(super) authorizer: Option<Arc<Authorizer>>,
    /// Accepted in the Host header, besides IP addresses.
    pub(super) hosts: Vec<String>,
    /// Includes the port, because browsers share cookies between the ports of a host.
    pub(super) cookie_name: String,
    pub(super) sessions: Tokens<Session>,
    pub(super) throttle: Throttle,
    pub(crate) read_only: bool,
    pub(crate) pending: Tokens<Arc<Pending>>,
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
            throttle: Throttle::default(),
            read_only,
            pending: Tokens::new(PENDING_ACTIONS, CONFIRMATION_TIMEOUT),
        })
    }
}
