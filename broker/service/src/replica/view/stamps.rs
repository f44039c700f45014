//! Checksums of the versions of specifications, with which broker groups skip a comparison.
//!
//! They are read in pages. A change that a stamp has missed still makes the next one differ.

use proto::tag_hash;

use super::log::View;
use crate::machine::SettingKind;

/// The parts that have no [`SettingKind`].
const ROUTE: u64 = 16;
const OPTIONS: u64 = 17;
const ATTRIBUTES: u64 = 18;

impl View {
    /// Equal in broker groups with the same versions of all consumer groups and quotas.
    pub(crate) fn groups_stamp(&self) -> u64 {
        let settings = self.list(
            |state| &state.catalog.settings.0,
            |_, of, version| {
                let is_of_topic = of.kind == SettingKind::Retention;
                (!is_of_topic).then(|| term(of.kind as u64, &of.name, *version))
            },
        );
        let options = self.list(
            |state| state.catalog.group_options.by_id(),
            |_, _, (_, options)| {
                (!options.deleted).then(|| term(OPTIONS, &options.group, options.version))
            },
        );
        let attributes = self.list(
            |state| state.catalog.lite.groups_by_id(),
            |state, id, attributes| {
                [term(ATTRIBUTES, state.catalog.groups.name(*id).as_str(), attributes.version)]
            },
        );

        settings.into_iter().chain(options).chain(attributes).fold(0, u64::wrapping_add)
    }

    /// Changes with any specification, quota or deletion. It includes the [`Self::groups_stamp`] that is given.
    pub(crate) fn specs_stamp(&self, groups_stamp: u64) -> u64 {
        let routes =
            self.list_topics(|topic| [term(ROUTE, topic.name().as_str(), topic.config().version)]);
        let retentions = self.list(|state| &state.catalog.settings.0, |_, _, version| [*version]);
        let attributes =
            self.list(|state| &state.catalog.lite.topics, |_, _, (version, _)| [*version]);
        let tombstones =
            self.list(|state| state.catalog.tombstones.by_name(), |_, _, version| [*version]);

        let terms = [routes, retentions, attributes, tombstones];
        terms.into_iter().flatten().fold(groups_stamp, u64::wrapping_add)
    }
}

/// A sum of these does not depend on the order in which a broker group created the names.
fn term(part: u64, name: &str, version: u64) -> u64 {
    (tag_hash(name) ^ (part << 1) | 1).wrapping_mul(version)
}
