//! Login sessions.

use std::{net::IpAddr, sync::Arc};

use gateway::auth::{Access, Authorizer, Denial, Signature};
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;

const SIGNED_TEXT: &[u8] = b"raftmq console session";

/// The connection of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(crate) ip: IpAddr,
    pub(crate) tls: bool,
}

/// A signature made with the user's secret key. The gateway verifies it on every request, so a
/// session ends when its user is disabled, deleted or given another key.
#[derive(Clone)]
pub(super) struct Session {
    user: String,
    code: Vec<u8>,
}

impl Session {
    pub(super) fn new(user: &str, secret_key: &str) -> Self {
        let key = Hmac::<Sha1>::new_from_slice(secret_key.as_bytes());
        let mac = key.expect("HMAC takes keys of any length").chain_update(SIGNED_TEXT);
        Self { user: user.to_owned(), code: mac.finalize().into_bytes().to_vec() }
    }

    /// The console enforces permissions in audit mode too.
    pub(super) fn verify(
        &self,
        authorizer: &Arc<Authorizer>,
        peer: Peer,
    ) -> Result<Access, Denial> {
        let signature =
            Signature { user: &self.user, content: &[SIGNED_TEXT], code: &self.code, time: None };
        let mut access = authorizer.authenticate(Ok(signature), peer.ip);
        access.enforce();
        access.authorize("ConsoleLogin", Vec::new())?;
        Ok(access)
    }
}
