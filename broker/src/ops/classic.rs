//! Operations for classic clients, where they differ from those for gRPC clients. None of them
//! creates a topic unless it says so: a classic request goes to the broker group that the client
//! chose, and two groups must not both create one topic.

use super::Broker;
use crate::{Error, command::level};

impl Broker {
    /// `Ok` on a leader whose replicas all know classic messages: an older one would deliver a
    /// compressed body as a plain one.
    pub(crate) async fn serves_classic(&self) -> Result<(), Error> {
        self.await_level(level::CLASSIC).await
    }
}
