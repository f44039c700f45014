//! The bytes that each user has sent and received, for a bill.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::named_family::NamedFamily;

type UserLabel = [(&'static str, String); 1];

#[derive(Debug, Default)]
pub(crate) struct UserMetrics {
    sent: NamedFamily<UserLabel, Counter>,
    delivered: NamedFamily<UserLabel, Counter>,
}

impl UserMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = Self::default();
        let help = "Body bytes that a user's clients have sent";
        registry.register("user_sent_bytes", help, this.sent.clone());
        let help = "Body bytes that were delivered to a user's clients, with redeliveries";
        registry.register("user_delivered_bytes", help, this.delivered.clone());
        this
    }

    pub(crate) fn sent(&self, user: &str) -> Counter {
        self.sent.get_or_create(&[("user", user.to_owned())])
    }

    pub(crate) fn delivered(&self, user: &str, bytes: u64) {
        if bytes > 0 {
            self.delivered.get_or_create(&[("user", user.to_owned())]).inc_by(bytes);
        }
    }

    /// Removes the series of the users that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        for family in [&self.sent, &self.delivered] {
            family.remove_if(|[(_, user)]| !exists(user));
        }
    }
}
