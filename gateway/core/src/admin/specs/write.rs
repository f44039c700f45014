//! Has leaders check and store the parts of a specification.

use futures::future::join_all;
use proto::{
    BrokerName,
    admin::{AlterSpecRequest, Error, SpecParts},
};

use crate::{
    Caller,
    admin::{AdminFanout, calls, fanout::rejected, merge::Responses},
};

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mode {
    pub(super) dry_run: bool,
    pub(super) create_only: bool,
    /// Refuses a topic or a consumer group that does not exist.
    pub(super) update_only: bool,
    /// Allows queue counts that hide unread messages.
    pub(super) hide_unread: bool,
}

/// The feature level from which a broker group knows `expire_unread` and lanes.
const NEW_SETTINGS_LEVEL: u32 = 12;

/// A leader that does not know a setting would drop it, and report success.
pub(super) fn require_known(
    setting: &str,
    broker: &BrokerName,
    feature_level: u32,
) -> Result<(), Error> {
    if feature_level >= NEW_SETTINGS_LEVEL {
        return Ok(());
    }
    Err(rejected(format!(
        "{setting} needs feature level {NEW_SETTINGS_LEVEL}, but {broker} is at level \
         {feature_level}; upgrade all its replicas first"
    )))
}

/// The parts for one broker group.
pub(super) struct Write {
    pub(super) broker: BrokerName,

    /// It does not have the topic yet.
    pub(super) is_new: bool,
    pub(super) parts: SpecParts,
}

impl AdminFanout {
    /// Stores the parts, unless a leader refuses its own. `unreachable` are the broker groups that
    /// need them too. New hosts come first: as soon as one host has a placement, messages are sent to
    /// all of them.
    pub(super) async fn write_all(
        &self,
        caller: &Caller,
        writes: &[Write],
        unreachable: Vec<(BrokerName, Error)>,
        mode: Mode,
    ) -> Result<(), Error> {
        if mode.dry_run || writes.len() > 1 {
            self.check_all(caller, writes, mode).await?;
        }
        let mut results: Vec<_> =
            unreachable.into_iter().map(|(name, why)| (name, Err(why))).collect();
        for is_new in [true, false] {
            let stage = writes.iter().filter(|write| !mode.dry_run && write.is_new == is_new);
            let calls = stage.map(|write| async move {
                (write.broker.clone(), self.write(caller, write, mode.create_only).await)
            });
            let stored = join_all(calls.collect::<Vec<_>>()).await;
            let has_failed = stored.iter().any(|(_, result)| result.is_err());
            results.extend(stored);
            if has_failed {
                break;
            }
        }
        Responses::of(results, |()| None).error_of_change().map_or(Ok(()), Err)
    }

    async fn check_all(&self, caller: &Caller, writes: &[Write], mode: Mode) -> Result<(), Error> {
        let checks = writes.iter().map(|write| async move {
            let mut request = request(write, mode.create_only);
            request.dry_run = true;
            let response = self.call::<calls::AlterSpec>(caller, &write.broker, request);
            (write.broker.clone(), response.await)
        });
        let checks = Responses::of(join_all(checks.collect::<Vec<_>>()).await, |response| {
            response.error.take()
        });
        checks.error().map_or(Ok(()), |error| Err(error.before_any_change()))
    }

    pub(super) async fn write(
        &self,
        caller: &Caller,
        write: &Write,
        create_only: bool,
    ) -> Result<(), Error> {
        let request = request(write, create_only);
        let response = self.call::<calls::AlterSpec>(caller, &write.broker, request).await?;
        response.error.map_or(Ok(()), Err)
    }
}

fn request(write: &Write, create_only: bool) -> AlterSpecRequest {
    AlterSpecRequest { parts: Some(write.parts.clone()), create_only, ..Default::default() }
}
