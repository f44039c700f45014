//! Finds what a deletion has left behind on the broker groups that missed it.

use std::time::Duration;

use proto::{BrokerName, admin::LimitedKind, clock::millis, spec::Catalog};

/// The tombstones of one deletion lie at most this far apart in different broker groups.
const MAX_DELETION_TIME: Duration = Duration::from_secs(10);
/// Settings with a higher version were made by an operator, at that time.
const CREATED_ON_USE: u64 = 1;

/// The broker groups that keep a topic or consumer group which another one has deleted. It is empty
/// if one of them has a successor of that name.
pub(super) fn keepers(
    catalogs: &[(BrokerName, Catalog)],
    kind: LimitedKind,
    name: &str,
) -> Vec<String> {
    let has_name = |own: &Catalog| match kind {
        LimitedKind::Topic => own.topics.contains_key(name),
        _ => own.groups.contains_key(name),
    };
    let (keepers, others): (Vec<_>, Vec<_>) = catalogs.iter().partition(|(_, own)| has_name(own));

    let deletions = others.iter().filter_map(|(_, own)| own.deleted_at(kind, name));
    let Some(deleted_at) = deletions.max() else { return Vec::new() };
    let is_older = |own: &Catalog| known_since(own, kind, name).is_some_and(|t| t <= deleted_at);
    if !keepers.iter().all(|(_, own)| is_older(own)) {
        return Vec::new();
    }

    keepers.iter().map(|(broker, _)| broker.to_string()).collect()
}

/// A time at which the broker group had the name as it is now.
fn known_since(own: &Catalog, kind: LimitedKind, name: &str) -> Option<u64> {
    if kind == LimitedKind::Topic {
        return Some(own.topics.get(name)?.info.version);
    }

    let version = own.groups.get(name)?.version();
    if version > CREATED_ON_USE {
        return Some(version);
    }

    // A running consumer creates its group again while the deletion is still on its way elsewhere.
    let own_deletion = own.deleted_at(kind, name).map(|time| time + millis(MAX_DELETION_TIME));
    let first_read = *own.first_reads.get(name)?;
    Some(first_read.max(own_deletion.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use proto::spec::StoredGroup;

    use super::*;

    fn catalog(deleted_at: Option<u64>, first_read: Option<u64>) -> Catalog {
        let mut catalog = Catalog::default();
        catalog.tombstones.extend(deleted_at.map(|time| ((LimitedKind::Group, "g".into()), time)));
        if let Some(time) = first_read {
            catalog.groups.insert("g".into(), StoredGroup::new("g"));
            catalog.first_reads.insert("g".into(), time);
        }
        catalog
    }

    #[test]
    fn a_consumer_group_is_a_leftover_only_if_it_is_older_than_the_deletion() {
        let cases = [
            ("it missed the deletion", catalog(None, Some(50_000)), true),
            ("it was first used later", catalog(None, Some(70_000)), false),
            ("a consumer came back at once", catalog(Some(59_990), Some(59_995)), false),
            ("it missed the second deletion", catalog(Some(10_000), Some(20_000)), true),
        ];
        for (case, keeper, expected) in cases {
            let catalogs = [("a", catalog(Some(60_000), None)), ("b", keeper)];
            let catalogs = catalogs.map(|(name, own)| (name.parse().unwrap(), own));
            assert_eq!(keepers(&catalogs, LimitedKind::Group, "g") == ["b"], expected, "{case}");
        }
    }
}
