//! The broker groups that a failover or a switch would leave behind, for lack of a standby.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::groups::{Group, Selection, registry};
use crate::admin::session::Session;
use crate::failure::Failure;

/// The selected broker groups that have no replica in the NameServer's region, each with a sentence
/// that says so. It warns of such broker groups that are not selected.
pub(super) async fn selected(
    session: &Session,
    selection: &Selection,
) -> Result<BTreeMap<String, String>> {
    let mut causes = BTreeMap::new();
    for name in without_replica(session).await? {
        let cause = describe(session, &name);
        if selection.includes(&name) {
            causes.insert(name, cause);
        } else {
            crate::terminal::warn(&format!("{cause}, and is left behind"));
        }
    }
    Ok(causes)
}

/// Refuses if [`selected`] finds any.
pub(super) async fn check(
    session: &Session,
    selection: &Selection,
    groups: &[Group],
) -> Result<()> {
    let missing = selected(session, selection).await?;
    if missing.is_empty() {
        return Ok(());
    }

    let causes = Vec::from_iter(missing.values().map(String::as_str));
    let mut text = format!("nothing was changed. {}. Start or add its standbys", causes.join(". "));
    let others = groups.iter().filter(|group| !missing.contains_key(&group.name));
    let others: Vec<&str> = others.map(|group| group.name.as_str()).collect();
    if !others.is_empty() {
        text += &format!(", or let the others go ahead alone with -b {}", others.join(","));
    }
    bail!(Failure::NotDone(text))
}

/// A line for each selected broker group that lacks a standby, by name. The broker groups in
/// `alone` have reported the lack themselves, as those of the active region do.
pub(super) async fn notes(
    session: &Session,
    selection: &Selection,
    alone: impl Iterator<Item = &str>,
) -> Result<BTreeMap<String, String>> {
    let note = |name: &str| (name.to_owned(), format!("{name} has no standby"));
    let mut notes: BTreeMap<_, _> = alone.map(note).collect();

    for name in without_replica(session).await? {
        if selection.includes(&name) {
            let note = describe(session, &name);
            notes.insert(name, note);
        }
    }
    Ok(notes)
}

fn describe(session: &Session, name: &str) -> String {
    format!("{name} has no standby that is up in the region of {}", session.address())
}

async fn without_replica(session: &Session) -> Result<Vec<String>, Failure> {
    let mut missing = registry(session).await?.missing_groups;
    if let Some(cluster) = &session.scope.cluster {
        // A broker group whose cluster is unknown may belong to this one.
        missing.retain(|group| group.cluster.is_empty() || group.cluster == *cluster);
    }
    Ok(missing.into_iter().map(|group| group.broker_name).collect())
}
