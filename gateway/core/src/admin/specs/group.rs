//! Creates or changes a consumer group in every broker group.

use proto::{
    ConsumerGroup,
    admin::{
        AlterSpecResponse, Error, GroupSpec, ListSpecsRequest,
        error::{Cause, Fate},
    },
    spec::{Catalog, StoredGroup, differences, group_settings},
};

use super::write::{Mode, Write, require_known};
use crate::{
    Caller,
    admin::{AdminFanout, fanout::rejected, settings::next_version},
    status::Refusal,
};

/// The feature level from which a broker group knows `ignore_order`.
const IGNORE_ORDER_LEVEL: u32 = 12;

impl AdminFanout {
    /// The broker groups that can be reached store it, and the error names the others.
    pub(super) async fn alter_group(
        &self,
        caller: &Caller,
        mut change: GroupSpec,
        mode: Mode,
    ) -> Result<AlterSpecResponse, Error> {
        let name = &change.group.clone();
        name.parse::<ConsumerGroup>().map_err(|error| Refusal::from(error).to_admin())?;
        let request = ListSpecsRequest { group: name.clone(), ..Default::default() };
        let mut catalogs = Vec::new();
        let mut unreachable = Vec::new();
        let mut merged = Catalog::default();
        for (broker, catalog) in self.catalogs(caller, &self.groups(caller).await?, &request).await
        {
            match catalog {
                Ok(catalog) => {
                    if change.expire_unread() {
                        require_known("expire_unread", &broker, catalog.feature_level)?;
                    }
                    if change.lane.is_some() {
                        require_known("a lane", &broker, catalog.feature_level)?;
                    }
                    // Until then it receives everything concurrently anyway, so a deploy need not fail.
                    if catalog.feature_level < IGNORE_ORDER_LEVEL {
                        change.ignore_order = None;
                    }
                    merged.merge(&catalog);
                    catalogs.push((broker, catalog));
                }
                Err(error) => unreachable.push((broker, error)),
            }
        }
        let defaults = StoredGroup::new(name);
        let known = merged.groups.get(name);
        if mode.create_only && known.is_some() {
            let message = format!("consumer group {name} exists");
            return Err(Error::new(Fate::Rejected, Cause::NameTaken, message));
        }
        if mode.update_only && known.is_none() {
            let message = format!("consumer group {name} does not exist");
            let missing = || Error::new(Fate::Rejected, Cause::GroupNotFound, message);
            return Err(unreachable.pop().map_or_else(missing, |(_, error)| error.of_read()));
        }
        let old = known.unwrap_or(&defaults);
        let new = old.changed(&change, next_version(old.version()));
        let new = new.map_err(|error| rejected(error.to_string()))?;
        if let Some(lane) = new.options.lane.as_ref().filter(|_| old.options.lane.is_none()) {
            // A broker group that missed the change would give the lane all its messages.
            unreachable.pop().map_or(Ok(()), |(_, error)| Err(error.before_any_change()))?;
            self.check_base(caller, &lane.base).await?;
        }

        let writes = catalogs.into_iter().map(|(broker, catalog)| Write {
            broker,

            is_new: false,
            parts: new.parts_newer_than(catalog.groups.get(name).unwrap_or(&defaults)),
        });
        let writes: Vec<_> = writes.collect();
        self.write_all(caller, &writes, unreachable, mode).await?;

        let spec = new.spec();
        let mut response = AlterSpecResponse {
            created: known.is_none(),
            differences: differences(&group_settings(&old.spec()), &group_settings(&spec)),
            ..Default::default()
        };
        if old.spec().fifo() && !spec.fifo() {
            let exception = if spec.ignore_order() { "" } else { ", except from FIFO topics" };
            response.order_warning = format!(
                "consumer group {name} stops being ordered, so it can get the messages of a message group in any order{exception}"
            );
        }
        response.group = Some(spec);
        Ok(response)
    }

    /// With a misspelt base, the lane and the real base would both get the lane's messages.
    async fn check_base(&self, caller: &Caller, base: &str) -> Result<(), Error> {
        let request = ListSpecsRequest { group: base.to_owned(), ..Default::default() };
        let listed = self.specs(caller, request).await?;
        if listed.groups.iter().any(|spec| spec.group == base) {
            return Ok(());
        }

        let message = format!("consumer group {base} does not exist, so it cannot have a lane");
        Err(listed
            .error
            .unwrap_or_else(|| Error::new(Fate::Rejected, Cause::GroupNotFound, message)))
    }
}
