//! Checksums of the versions of specifications, with which broker groups skip a comparison.

use proto::tag_hash;

use crate::machine::catalog::SettingKind;
use crate::machine::state::State;

/// The parts that have no [`SettingKind`].
const ROUTE: u64 = 16;
const OPTIONS: u64 = 17;
const ATTRIBUTES: u64 = 18;

impl State {
    /// Equal in broker groups with the same versions of all consumer groups and quotas.
    pub(crate) fn groups_stamp(&self) -> u64 {
        let catalog = &self.catalog;
        let settings = catalog.settings.iter().filter(|(of, _)| of.kind != SettingKind::Retention);
        let settings = settings.map(|(of, version)| term(of.kind as u64, &of.name, version));
        let options = catalog.group_options.values().filter(|options| !options.deleted);
        let options = options.map(|options| term(OPTIONS, &options.group, options.version));
        let attributes = catalog.lite.groups().map(|(id, attributes)| {
            term(ATTRIBUTES, catalog.groups.name(id).as_str(), attributes.version)
        });
        settings.chain(options).chain(attributes).fold(0, u64::wrapping_add)
    }

    /// Changes with any specification.
    pub(crate) fn specs_stamp(&self) -> u64 {
        let catalog = &self.catalog;
        let routes = self.topics().map(|it| term(ROUTE, it.name().as_str(), it.config().version));
        let retentions = catalog.settings.iter().map(|(_, version)| version);
        let attributes = catalog.lite.topics.values().map(|(version, _)| *version);
        routes.chain(retentions).chain(attributes).fold(self.groups_stamp(), u64::wrapping_add)
    }
}

/// A sum of these does not depend on the order in which a broker group created the names.
fn term(part: u64, name: &str, version: u64) -> u64 {
    (tag_hash(name) ^ (part << 1) | 1).wrapping_mul(version)
}
