//! The read count, write count and permission of a topic on each broker group, and the route that
//! follows from them. No I/O.

use std::collections::BTreeMap;

use proto::{
    BrokerName,
    admin::{Placement, QueueConfig},
    queues::{self, can_read, can_write},
    v2::Permission,
};

/// Queues of a new topic on each broker group, as in RocketMQ.
const DEFAULT_QUEUES: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) read: u32,
    pub(super) write: u32,
    pub(super) permission: Permission,
}

impl Counts {
    pub(super) fn of(config: &QueueConfig) -> Self {
        Self { read: config.read_queues, write: config.write_queues, permission: config.allowed() }
    }

    /// The counts that a route implies without a queue configuration.
    pub(super) fn plain(write: u32, permission: Permission) -> Self {
        Self { read: write.max(1), write, permission }
    }

    fn is_writable(self) -> bool {
        self.write > 0 && can_write(self.permission)
    }
}

/// A change of the counts; see `UpdateTopicRequest` for what is omitted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Edit {
    pub(super) read: Option<u32>,
    pub(super) write: Option<u32>,
    pub(super) permission: Option<Permission>,
}

/// The counts on every broker group of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Hosts(pub(super) BTreeMap<BrokerName, Counts>);

impl Hosts {
    /// Edits the chosen groups. A new group defaults to the largest write count of the others.
    pub(super) fn edit(&mut self, chosen: &[BrokerName], edit: Edit) {
        let largest = self.0.values().map(|counts| counts.write).max().unwrap_or(DEFAULT_QUEUES);
        let permission = if self.0.is_empty() { Permission::ReadWrite } else { self.permission() };
        let new = Counts::plain(edit.write.or(edit.read).unwrap_or(largest), permission);
        for name in chosen {
            let counts = self.0.entry(name.clone()).or_insert(new);
            let follows = edit.read.filter(|_| counts.read == counts.write);
            let write = edit.write.or(follows).unwrap_or(counts.write);
            *counts = Counts {
                read: edit.read.unwrap_or(queues::read_count_after(
                    counts.read,
                    counts.write,
                    write,
                )),
                write,
                permission: edit.permission.unwrap_or(counts.permission),
            };
        }
    }

    /// The union of the permissions of all broker groups.
    pub(super) fn permission(&self) -> Permission {
        let read = self.0.values().any(|counts| can_read(counts.permission));
        queues::permission(read, self.0.values().any(|counts| counts.is_writable()))
    }

    /// The placement for sends, without the queues of read-only groups. A topic that is read-only
    /// everywhere keeps its counts, and [`Self::permission`] refuses its sends.
    pub(super) fn placement(&self) -> Vec<Placement> {
        let is_writable = can_write(self.permission());
        let place = |(name, counts): (&BrokerName, &Counts)| Placement {
            broker_name: name.to_string(),
            queues: if counts.is_writable() || !is_writable { counts.write } else { 0 },
        };
        self.0.iter().map(place).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(hosts: &mut Hosts, name: &str, read: Option<u32>, write: Option<u32>) -> (u32, u32) {
        let name: BrokerName = name.parse().unwrap();
        hosts.edit(std::slice::from_ref(&name), Edit { read, write, permission: None });
        (hosts.0[&name].read, hosts.0[&name].write)
    }

    #[test]
    fn omitted_counts_hide_no_queue_and_release_none() {
        let mut hosts = Hosts::default();
        for (read, write, expected) in [
            (None, None, (8, 8)),
            (None, Some(4), (8, 4)),
            (None, None, (8, 4)),
            (Some(6), None, (6, 4)),
            (None, Some(0), (6, 0)),
            (None, Some(12), (12, 12)),
            (Some(2), None, (2, 2)),
            (Some(2), Some(4), (2, 4)),
            (None, Some(6), (2, 6)),
            (Some(6), None, (6, 6)),
        ] {
            assert_eq!(edited(&mut hosts, "a", read, write), expected, "{read:?} {write:?}");
        }
        assert_eq!(edited(&mut hosts, "b", None, None), (6, 6));
        assert_eq!(edited(&mut hosts, "c", None, Some(2)), (2, 2));
    }

    #[test]
    fn a_read_only_group_leaves_the_route_of_sends_unless_all_do() {
        let names: [BrokerName; 2] = ["a", "b"].map(|name| name.parse().unwrap());
        let mut hosts = Hosts::default();
        hosts.edit(&names, Edit::default());
        let mut set = |chosen: &[BrokerName], permission| {
            hosts.edit(chosen, Edit { permission: Some(permission), ..Edit::default() });
            (
                hosts.permission(),
                hosts.placement().iter().map(|host| host.queues).collect::<Vec<_>>(),
            )
        };
        assert_eq!(set(&names[..1], Permission::Read), (Permission::ReadWrite, vec![0, 8]));
        assert_eq!(set(&names[1..], Permission::Read), (Permission::Read, vec![8, 8]));
        assert_eq!(set(&names[..1], Permission::ReadWrite), (Permission::ReadWrite, vec![8, 0]));
    }
}
