//! Finds the lost messages that a rejoin would destroy without the operator's knowledge.

use anyhow::Result;

use super::histories::History;
use super::scan::Scan;
use crate::admin::session::Session;
use crate::admin::standby::groups::Group;

#[derive(Default)]
pub(crate) struct Discard {
    pub(crate) messages: usize,
    /// The reasons to refuse without `--discardUnexported`.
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
        let mut discard = Discard::default();
        for history in &History::all(groups) {
            discard.warn_of_unregistered(history);
            if history.is_exported() && !counts_exported {
                continue;
            }

            let scan = Scan::of(session, history, |_| Ok(())).await?;
            discard.messages += scan.messages;
            if !history.is_exported() {
                discard.add(history, &scan);
            }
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

    fn add(&mut self, history: &History<'_>, scan: &Scan) {
        let unreadable = scan.unreadable().into_iter();
        self.objections.extend(unreadable.map(|line| format!("Unreadable messages in {line}")));
        if scan.messages == 0 {
            return;
        }

        let name = &history.group.name;
        let id = history.longest().node.node_id;
        self.objections.push(format!(
            "{name}: node {id} has {} lost messages, and no export is known to have them all",
            scan.messages
        ));
    }
}
