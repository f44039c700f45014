//! A directory that one task publishes and any task reads.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use parking_lot::{Mutex, RwLock};
use proto::{BrokerName, Topic};
use tokio::sync::watch;

use super::{Directory, GroupView, TopicChanges, TopicRoute, View};

/// Holds the newest [`View`].
#[derive(Debug)]
pub struct SharedDirectory {
    view: RwLock<Arc<View>>,
    /// Every group that hosts a topic of the view, with the number of those topics.
    hosts: RwLock<BTreeMap<BrokerName, isize>>,
    changes: watch::Sender<u64>,
    /// Leader hints from not-leader responses; each is dropped once a claim names a leader.
    hints: Mutex<HashMap<BrokerName, String>>,
    /// The advertised remoting addresses of the groups in the view.
    remoting_addresses: RwLock<HashMap<BrokerName, String>>,
    standbys: RwLock<HashMap<BrokerName, Vec<String>>>,
}

impl Default for SharedDirectory {
    fn default() -> Self {
        Self {
            view: RwLock::default(),
            hosts: RwLock::default(),
            changes: watch::Sender::new(0),
            hints: Mutex::default(),
            remoting_addresses: RwLock::default(),
            standbys: RwLock::default(),
        }
    }
}

impl SharedDirectory {
    /// Replaces the view, and notifies watchers if it changed.
    pub fn publish(&self, view: View) {
        {
            let mut current = self.view.write();
            if **current == view {
                return;
            }
            self.drop_outdated(&view);
            if !Arc::ptr_eq(&current.topics, &view.topics) {
                let mut hosts = self.hosts.write();
                hosts.clear();
                view.topics.values().for_each(|route| count_hosts(&mut hosts, route, 1));
            }
            *current = Arc::new(view);
        }
        self.changes.send_modify(|count| *count += 1);
    }

    /// Replaces the groups and the given topics, and notifies watchers if there is a change. The
    /// other topics are copied only if a reader still holds the last [`Self::view`].
    pub fn publish_changes(
        &self,
        groups: BTreeMap<BrokerName, Arc<GroupView>>,
        topics: TopicChanges,
    ) {
        {
            let mut current = self.view.write();
            if current.groups == groups && topics.is_empty() {
                return;
            }
            let view = Arc::make_mut(&mut current);
            view.groups = groups;
            self.drop_outdated(view);
            let mut hosts = self.hosts.write();
            for (topic, route) in topics {
                let routes = Arc::make_mut(&mut view.topics);
                if let Some(old) = routes.remove(&topic) {
                    count_hosts(&mut hosts, &old, -1);
                }
                if let Some(new) = route {
                    count_hosts(&mut hosts, &new, 1);
                    routes.insert(topic, new);
                }
            }
            hosts.retain(|_, topics| *topics > 0);
        }
        self.changes.send_modify(|count| *count += 1);
    }

    /// Sets [`Directory::remoting_address`] for a group of the view. An empty address clears it.
    pub fn set_remoting_address(&self, name: &str, address: &str) {
        let view = self.view.read();
        let Some((name, _)) = view.groups.get_key_value(name) else { return };
        let mut addresses = self.remoting_addresses.write();
        let old = match address {
            "" => addresses.remove(name),
            _ => addresses.insert(name.clone(), address.to_owned()),
        };
        if old.unwrap_or_default() != address {
            self.changes.send_modify(|count| *count += 1);
        }
    }

    /// Sets [`Directory::standbys`] of all groups.
    pub fn set_standbys(&self, standbys: HashMap<BrokerName, Vec<String>>) {
        *self.standbys.write() = standbys;
    }

    /// The newest view.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.read())
    }

    /// Drops the addresses of groups that are gone, and the hints that a claim has resolved.
    fn drop_outdated(&self, view: &View) {
        let mut addresses = self.remoting_addresses.write();
        addresses.retain(|name, _| view.groups.contains_key(name));
        let mut hints = self.hints.lock();
        hints.retain(|name, _| view.groups.get(name).is_some_and(|group| group.leader.is_none()));
    }
}

impl Directory for SharedDirectory {
    fn topic(&self, topic: &Topic) -> Option<Arc<TopicRoute>> {
        self.view.read().topics.get(topic).cloned()
    }

    fn group(&self, name: &BrokerName) -> Option<Arc<GroupView>> {
        let group = self.view.read().groups.get(name).cloned()?;
        if group.leader.is_some() {
            return Some(group);
        }
        let hint = self.hints.lock().get(name).cloned();
        match hint {
            None => Some(group),
            Some(address) => {
                let mut hinted = (*group).clone();
                hinted.leader = Some(address);
                Some(Arc::new(hinted))
            }
        }
    }

    fn groups(&self) -> Vec<BrokerName> {
        let view = self.view.read();
        let mut names: Vec<_> = view.groups.keys().cloned().collect();
        let hosts = self.hosts.read();
        let unknown = hosts.keys().filter(|name| !view.groups.contains_key(*name));
        names.extend(unknown.cloned());
        names.sort();
        names
    }

    fn changed(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn remoting_address(&self, name: &BrokerName) -> Option<String> {
        self.remoting_addresses.read().get(name).cloned()
    }

    fn standbys(&self, name: &BrokerName) -> Vec<String> {
        self.standbys.read().get(name).cloned().unwrap_or_default()
    }

    fn report_leader(&self, name: &BrokerName, client_address: &str) {
        let leaderless =
            self.view.read().groups.get(name).is_some_and(|group| group.leader.is_none());
        if !leaderless {
            return;
        }
        let old = self.hints.lock().insert(name.clone(), client_address.to_owned());
        if old.as_deref() != Some(client_address) {
            self.changes.send_modify(|count| *count += 1);
        }
    }
}

fn count_hosts(hosts: &mut BTreeMap<BrokerName, isize>, route: &TopicRoute, step: isize) {
    for (name, _) in &route.placement {
        *hosts.entry(name.clone()).or_default() += step;
    }
}

#[cfg(test)]
mod tests {
    use proto::v2::{MessageType, Permission};

    use super::*;

    fn view(leader: Option<&str>) -> View {
        let name: BrokerName = "broker-a".parse().expect("valid");
        let group = GroupView {
            cluster: String::new(),
            broker_name: name.clone(),
            group_id: String::new(),
            term: 1,
            leader_id: leader.map(|_| 1),
            leader: leader.map(str::to_owned),
            members: Vec::new(),
        };
        View { groups: [(name, Arc::new(group))].into(), ..View::default() }
    }

    fn leader(shared: &SharedDirectory) -> Option<String> {
        shared.group(&"broker-a".parse().expect("valid")).expect("known").leader.clone()
    }

    #[test]
    fn the_same_view_again_is_no_change() {
        let shared = SharedDirectory::default();
        shared.publish(view(None));
        let changed = shared.changed();
        shared.publish(view(None));
        assert!(!changed.has_changed().expect("open"));
        shared.publish(view(Some("c1")));
        assert!(changed.has_changed().expect("open"));
    }

    #[test]
    fn a_group_that_hosts_a_topic_exists_although_nobody_heard_of_it() {
        let shared = SharedDirectory::default();
        let names = |list: &[&str]| -> Vec<BrokerName> {
            list.iter().map(|name| name.parse().expect("valid")).collect()
        };
        let route = TopicRoute {
            topic: "orders".parse().expect("valid"),
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![
                (names(&["broker-0"]).remove(0), 1),
                (names(&["broker-b"]).remove(0), 1),
            ],
            version: 1,
        };
        let topics = Arc::new([(route.topic.clone(), Arc::new(route))].into());
        shared.publish(View { topics, ..view(None) });
        assert_eq!(shared.groups(), names(&["broker-0", "broker-a", "broker-b"]));
        shared.publish(view(None));
        assert_eq!(shared.groups(), names(&["broker-a"]));
    }

    #[test]
    fn a_hint_counts_only_while_no_leader_is_known() {
        let shared = SharedDirectory::default();
        let name = "broker-a".parse().expect("valid");
        shared.publish(view(None));
        shared.report_leader(&name, "c2");
        assert_eq!(leader(&shared).as_deref(), Some("c2"));
        shared.publish(view(Some("c1")));
        shared.report_leader(&name, "c3");
        assert_eq!(leader(&shared).as_deref(), Some("c1"));
        shared.publish(view(None));
        assert_eq!(leader(&shared), None, "an old hint does not come back");
    }

    #[test]
    fn a_topic_change_is_applied_in_place_and_updates_the_hosts() {
        let shared = SharedDirectory::default();
        let table = Arc::as_ptr(&shared.view().topics);
        let route = Arc::new(TopicRoute {
            topic: "orders".parse().expect("valid"),
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![("broker-b".parse().expect("valid"), 1)],
            version: 1,
        });
        for (new, groups) in [(Some(&route), 2), (Some(&route), 2), (None, 1)] {
            shared.publish_changes(view(None).groups, [(route.topic.clone(), new.cloned())].into());
            assert_eq!((shared.topic(&route.topic).as_ref(), shared.groups().len()), (new, groups));
            assert_eq!(Arc::as_ptr(&shared.view().topics), table);
        }
    }
}
