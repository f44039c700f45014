use super::{
    differences::{differences, group_settings},
    group::StoredGroup,
    values::{format_duration, type_names},
};
use crate::{admin::GroupSpec, units::parse_millis};

fn change(edit: impl FnOnce(&mut GroupSpec)) -> GroupSpec {
    let mut change = GroupSpec { group: "billing".into(), ..GroupSpec::default() };
    edit(&mut change);
    change
}

#[test]
fn a_change_versions_only_the_parts_that_it_names() {
    let old = StoredGroup::new("billing");
    let new = old.changed(&change(|change| change.enabled = Some(false)), 5).unwrap();
    let parts = new.parts_newer_than(&old);
    assert!(parts.switch.is_some_and(|switch| !switch.enabled && switch.version == 5));
    assert!(parts.config.is_none() && parts.options.is_none() && parts.attributes.is_none());
    let found = differences(&group_settings(&old.spec()), &group_settings(&new.spec()));
    assert_eq!(found.len(), 1);
    assert_eq!((&*found[0].key, found[0].old(), found[0].new()), ("enabled", "true", "false"));

    let created = old.changed(&change(|_| ()), 5).unwrap();
    assert!(created.parts_newer_than(&old).config.is_some());
}

#[test]
fn the_newer_version_of_each_part_wins() {
    let base = StoredGroup::new("billing");
    let disabled = base.changed(&change(|change| change.enabled = Some(false)), 5).unwrap();
    let ordered = base.changed(&change(|change| change.fifo = Some(true)), 4).unwrap();
    for (mut merged, other) in [(disabled.clone(), &ordered), (ordered.clone(), &disabled)] {
        merged.merge(other);
        assert!(merged.config.fifo && merged.config.disabled);
        assert_eq!((merged.config.version, merged.config.switch_version), (4, 5));
    }
}

#[test]
fn one_invalid_setting_refuses_the_change() {
    let edits: [fn(&mut GroupSpec); 3] = [
        |change| change.max_attempts = Some(1001),
        |change| change.attributes = [("priority.factor".into(), "101".into())].into(),
        |change| change.request_modes = [("orders".into(), "PUSH".into())].into(),
    ];
    for edit in edits {
        assert!(StoredGroup::new("billing").changed(&change(edit), 1).is_err());
    }
}

#[test]
fn values_are_written_without_loss() {
    for ms in [0, 1, 1500, 90_000, 3_600_000, 7 * 86_400_000] {
        assert_eq!(parse_millis(&format_duration(ms)), Ok(ms));
    }
    assert_eq!(type_names(&[4, 3, 2, 1, 5]), ["MIXED", "LITE"]);
    assert_eq!(type_names(&[2, 1]), ["NORMAL", "FIFO"]);
}
