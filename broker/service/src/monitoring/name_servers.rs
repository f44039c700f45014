//! The outcome of this node's last registration with each NameServer.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

const REGISTERED: &str = "registered";

/// By address: the state, and when the NameServer's certificate expires in ms since 1970.
type Table = BTreeMap<String, (&'static str, Option<u64>)>;

#[derive(Debug, Default)]
pub struct NameServerStates(Mutex<Table>);

impl NameServerStates {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    pub fn responded(&self, address: &str, accepted: bool, certificate_expiry: Option<u64>) {
        let state = if accepted { REGISTERED } else { "refused" };
        self.lock().insert(address.to_owned(), (state, certificate_expiry));
    }

    /// Whether any NameServer has accepted the last registration.
    pub fn is_registered(&self) -> bool {
        self.lock().values().any(|(state, _)| *state == REGISTERED)
    }

    /// Keeps the expiry, which may be the cause.
    pub fn failed(&self, address: &str) {
        self.lock().entry(address.to_owned()).or_default().0 = "unreachable";
    }

    /// Forgets a NameServer that this node no longer uses.
    pub fn remove(&self, address: &str) {
        self.lock().remove(address);
    }

    /// For the runtime table, as `ADDRESS=VALUE,ADDRESS=VALUE`.
    pub(crate) fn entries(&self) -> [(&'static str, String); 2] {
        let mut states = Vec::new();
        let mut expiries = Vec::new();
        for (address, (state, expiry)) in &*self.lock() {
            states.push(format!("{address}={state}"));
            expiries.extend(expiry.map(|time| format!("{address}={time}")));
        }
        [("nameServers", states.join(",")), ("nameServerCertificateExpiry", expiries.join(","))]
    }
}
