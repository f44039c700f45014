//! Finds the lost messages that a rejoin would destroy without the operator's knowledge.

use anyhow::Result;
use proto::standby_rpc::Standing;

use super::histories::History;
use super::scan::Scan;
use crate::admin::session::Session;
use crate::admin::standby::groups::Group;

#[derive(Default)]
pub(crate) struct Discard {
    pub(crate) messages: usize,
    /// The reasons to refuse without `--force`.
    pub(crate) objections: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl Discard {
    /// Exported messages are read again only with `counts_exported`.
    pub(in crate::admin::standby) async fn of(
        session: &Session,
        groups: &[Group],
        counts_exported: bool,
    ) -> Result<Discard> {
        let histories = History::all(groups);
        let has_exports = histories.iter().any(|history| !history.exports().is_empty());
        let has_rejoined = groups
            .iter()
            .flat_map(|group| &group.replicas)
            .any(|replica| replica.standing() == Standing::Standby);

        let mut discard = Discard::default();
        for history in &histories {
            discard.warn_of_unregistered(history);
            if history.is_exported() && !counts_exported {
                continue;
            }

            let scan = Scan::of(session, history, |_| Ok(())).await?;
            discard.messages += scan.messages;
            if history.is_exported() {
                continue;
            }

            // Otherwise the operator has skipped the export on purpose. A replica that is down or
            // has rejoined may have been the only one to record an export.
            let may_be_missed = has_exports || has_rejoined || !history.absent_members().is_empty();
            discard.add(history, &scan, may_be_missed);
        }
        Ok(discard)
    }

    fn warn_of_unregistered(&mut self, history: &History<'_>) {
        let Group { name, unreachable, .. } = history.group;
        for id in history.unheard_members().iter().filter(|id| !unreachable.contains_key(id)) {
            self.warnings
                .push(format!("{name} keeps a replica as it is: node {id} is not registered here"));
        }
    }

    fn add(&mut self, history: &History<'_>, scan: &Scan, may_be_missed: bool) {
        let unreadable = scan.unreadable().into_iter();
        self.objections.extend(unreadable.map(|line| format!("Unreadable messages in {line}")));
        if scan.messages == 0 {
            return;
        }

        let name = &history.group.name;
        let id = history.longest().node.node_id;
        let line = format!(
            "{name}: node {id} has {} lost messages, and no export is known to have them all",
            scan.messages
        );

        if may_be_missed {
            self.objections.push(line);
        } else {
            self.warnings.push(line);
        }
    }
}
