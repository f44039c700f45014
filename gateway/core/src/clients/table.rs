//! The clients of this access point: their identities, when they were last seen, and the changes to
//! report to leaders. No clock, no network.
//!
//! Changes have sequence numbers. Each leader session remembers the last number that it reported,
//! and asks for later changes; a new session asks for a snapshot.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use prost::Message as _;
use proto::{
    ClientId,
    clock::millis,
    session::{self, Gone, Lost},
    v2::{ClientType, Settings, TelemetryCommand},
};
use tokio::sync::mpsc;
use tonic::Status;

use crate::auth::user_of;
use crate::capacity::shares::Shares;

/// A client not seen for this long has timed out. Clients send a request every 10 to 30 s.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(90);

/// Maximum departures and losses kept for sessions that have not reported them yet. A session that
/// lags further restarts, which has the same effect.
const DEPARTURES_MAX: usize = 4096;

/// A client counts once more against the limit for each time that its settings have this many bytes.
const SETTINGS_BYTES: usize = 16 << 10;

/// The sending end of a client's Telemetry stream.
pub(crate) type Outbound = mpsc::Sender<Result<TelemetryCommand, Status>>;

/// Distinguishes the Telemetry streams of one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct StreamId(u64);

/// The attributes of a client, other than its id.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Identity {
    pub(crate) settings: Settings,
    pub(crate) language: String,
    pub(crate) version: String,
    pub(crate) address: String,
    /// The clusters that allow its settings; `None` for all.
    pub(crate) clusters: Option<Vec<Arc<str>>>,
}

#[derive(Debug)]
struct Entry {
    last_seen: Instant,
    /// `None` for a client that was seen but has not sent its settings here.
    identity: Option<Identity>,
    /// Sequence number of the change that registered the identity; 0 while it is not registered
    /// with leaders.
    registered_at: u64,
    /// What it counts against the limit.
    size: usize,
    streams: Vec<(StreamId, Outbound)>,
}

/// The changes that a session has to report.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Changes {
    pub(crate) clients: Vec<session::Client>,
    pub(crate) gone: Vec<Gone>,
    pub(crate) lost: Vec<Lost>,
    /// The sequence number to pass to the next [`Clients::since`].
    pub(crate) sequence: u64,
}

/// The session is too far behind and must restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Behind;

/// The client limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Full {
    pub(crate) max: usize,
}

#[derive(Debug)]
enum Change {
    Registered(ClientId),
    Gone(Gone),
    Lost(Lost),
}

/// The client table of one access point.
#[derive(Debug)]
pub(crate) struct Clients {
    max: usize,
    by_user: bool,
    shares: Shares,
    entries: HashMap<ClientId, Entry>,
    /// By sequence number. Holds at most one registration per client.
    changes: BTreeMap<u64, Change>,
    departures: usize,
    /// Sequence number of the last change.
    last: u64,
    /// Sequence number of the last departure that was evicted.
    last_evicted: u64,
    streams: u64,
}

impl Clients {
    pub(crate) fn new(max: usize, by_user: bool) -> Self {
        Self {
            max,
            by_user,
            shares: Shares::new(max),
            entries: HashMap::new(),
            changes: BTreeMap::new(),
            departures: 0,
            last: 0,
            last_evicted: 0,
            streams: 0,
        }
    }

    fn user<'a>(&self, id: &'a ClientId) -> Option<&'a str> {
        user_of(id.as_str()).filter(|_| self.by_user)
    }

    /// Records that the client is alive, and registers a timed-out client again. At the client
    /// limit a new client is not recorded, but its requests are still served.
    pub(crate) fn touch(&mut self, id: &ClientId, now: Instant) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.last_seen = now;
            if entry.registered_at == 0 && entry.identity.is_some() {
                self.record_registration(id);
            }
        } else if self.shares.resize(self.user(id), 0, 1) {
            let entry = Entry {
                last_seen: now,
                identity: None,
                registered_at: 0,
                size: 1,
                streams: Vec::new(),
            };
            self.entries.insert(id.clone(), entry);
        }
    }

    /// Records the client's identity. Returns whether this is a change for leaders.
    pub(crate) fn register(
        &mut self,
        id: &ClientId,
        identity: Identity,
        now: Instant,
    ) -> Result<bool, Full> {
        self.touch(id, now);
        let user = self.user(id);
        let size = 1 + identity.settings.encoded_len() / SETTINGS_BYTES;
        let entry = self.entries.get_mut(id);
        let Some(entry) = entry.filter(|entry| self.shares.resize(user, entry.size, size)) else {
            return Err(Full { max: self.max });
        };
        entry.size = size;
        let changes = entry.registered_at == 0 || entry.identity.as_ref() != Some(&identity);
        entry.identity = Some(identity);
        if changes {
            self.record_registration(id);
        }
        Ok(changes)
    }

    /// The type that a client declared, if it has sent its settings here.
    pub(crate) fn kind(&self, id: &ClientId) -> Option<ClientType> {
        self.entries.get(id)?.identity.as_ref()?.settings.client_type?.try_into().ok()
    }

    /// Whether a registered client may be reported to this cluster.
    pub(crate) fn is_authorized_in(&self, id: &str, cluster: &str) -> bool {
        let identity = self.entries.get(id).and_then(|entry| entry.identity.as_ref());
        identity.is_some_and(|identity| {
            identity.clusters.as_ref().is_none_or(|all| all.iter().any(|name| **name == *cluster))
        })
    }

    /// Adds a Telemetry stream of the client.
    pub(crate) fn attach(
        &mut self,
        id: &ClientId,
        outbound: Outbound,
        now: Instant,
    ) -> Result<StreamId, Full> {
        self.touch(id, now);
        let Some(entry) = self.entries.get_mut(id) else {
            return Err(Full { max: self.max });
        };
        self.streams += 1;
        let stream = StreamId(self.streams);
        entry.streams.push((stream, outbound));
        Ok(stream)
    }

    /// Removes a stream. The client stays: it may reconnect, or use other connections.
    pub(crate) fn detach(&mut self, id: &ClientId, stream: StreamId) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.streams.retain(|(open, _)| *open != stream);
        }
    }

    /// Deregisters the client. Reported even for a client that is unknown here, because a leader
    /// may hold state for it.
    pub(crate) fn terminate(&mut self, id: &ClientId, group: &str) {
        self.drop_entry(id);
        let gone = Gone { client_id: id.to_string(), group: group.to_owned(), terminated: true };
        self.record_departure(Change::Gone(gone));
    }

    /// The client lost its permissions: leaders forget it until it sends its settings again.
    pub(crate) fn revoke(&mut self, id: &ClientId) {
        self.mark_gone(id);
        if let Some(entry) = self.entries.get_mut(id) {
            entry.identity = None;
        }
    }

    /// Records that a receive response may not have reached the client.
    pub(crate) fn lost(&mut self, id: &ClientId) {
        self.record_departure(Change::Lost(Lost { client_id: id.to_string() }));
    }

    /// Expires the clients that have timed out, and returns their number.
    pub(crate) fn expire(&mut self, now: Instant) -> usize {
        let timed_out: Vec<ClientId> = self
            .entries
            .iter()
            .filter(|(_, entry)| now.saturating_duration_since(entry.last_seen) >= CLIENT_TIMEOUT)
            .map(|(id, _)| id.clone())
            .collect();
        for id in &timed_out {
            self.mark_gone(id);
        }
        timed_out.len()
    }

    /// Reports the client as gone. One with an open stream keeps its entry, so that its next
    /// message registers it again.
    fn mark_gone(&mut self, id: &ClientId) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let registered_at = std::mem::take(&mut entry.registered_at);
        entry.streams.retain(|(_, outbound)| !outbound.is_closed());
        if entry.streams.is_empty() {
            self.drop_entry(id);
        }
        if registered_at != 0 {
            self.changes.remove(&registered_at);
            let gone = Gone { client_id: id.to_string(), group: String::new(), terminated: false };
            self.record_departure(Change::Gone(gone));
        }
    }

    fn drop_entry(&mut self, id: &ClientId) {
        if let Some(entry) = self.entries.remove(id) {
            self.changes.remove(&entry.registered_at);
            self.shares.release(self.user(id), entry.size);
        }
    }

    fn record_registration(&mut self, id: &ClientId) {
        self.last += 1;
        let entry = self.entries.get_mut(id).expect("the caller looked it up");
        let before = std::mem::replace(&mut entry.registered_at, self.last);
        self.changes.remove(&before);
        self.changes.insert(self.last, Change::Registered(id.clone()));
    }

    fn record_departure(&mut self, change: Change) {
        self.last += 1;
        self.changes.insert(self.last, change);
        self.departures += 1;
        if self.departures > DEPARTURES_MAX {
            self.evict_oldest_departure();
        }
    }

    fn evict_oldest_departure(&mut self) {
        let oldest = self
            .changes
            .iter()
            .find(|(_, change)| !matches!(change, Change::Registered(_)))
            .map(|(number, _)| *number);
        if let Some(number) = oldest {
            self.changes.remove(&number);
            self.departures -= 1;
            self.last_evicted = number;
        }
    }

    /// The snapshot for a new session: every registered client, and the losses still on record,
    /// which may have happened while there was no session.
    pub(crate) fn snapshot(&self, now: Instant) -> Changes {
        let mut changes = self.after(0, now);
        changes.gone.clear();
        changes
    }

    /// The changes after sequence number `number`, in order within each kind. A client that left
    /// and came back is reported as gone first.
    pub(crate) fn since(&self, number: u64, now: Instant) -> Result<Changes, Behind> {
        if number < self.last_evicted {
            return Err(Behind);
        }
        Ok(self.after(number, now))
    }

    fn after(&self, number: u64, now: Instant) -> Changes {
        let mut changes = Changes { sequence: self.last, ..Changes::default() };
        for change in self.changes.range(number + 1..).map(|(_, change)| change) {
            match change {
                Change::Registered(id) => changes.clients.extend(self.describe(id, now)),
                Change::Gone(gone) => changes.gone.push(gone.clone()),
                Change::Lost(lost) => changes.lost.push(lost.clone()),
            }
        }
        changes
    }

    fn describe(&self, id: &ClientId, now: Instant) -> Option<session::Client> {
        let entry = self.entries.get(id)?;
        let identity = entry.identity.clone()?;
        Some(session::Client {
            client_id: id.to_string(),
            settings: Some(identity.settings),
            language: identity.language,
            version: identity.version,
            address: identity.address,
            silent_ms: millis(now.saturating_duration_since(entry.last_seen)),
        })
    }

    /// The ids of the clients seen at or after `since`.
    pub(crate) fn seen_since(&self, since: Instant) -> Vec<String> {
        let alive = self.entries.iter().filter(|(_, entry)| entry.last_seen >= since);
        alive.map(|(id, _)| id.to_string()).collect()
    }

    /// The client's newest open stream.
    pub(crate) fn outbound(&self, id: &str) -> Option<Outbound> {
        let streams = &self.entries.get(id)?.streams;
        let open = streams.iter().rev().find(|(_, outbound)| !outbound.is_closed());
        open.map(|(_, outbound)| outbound.clone())
    }

    /// The identities and open streams of the clients whose settings match.
    pub(crate) fn matching(
        &self,
        matches: impl Fn(&Settings) -> bool,
    ) -> Vec<(Identity, Outbound)> {
        let mut found = Vec::new();
        let mut seen = HashSet::new();
        for (id, entry) in &self.entries {
            let Some(identity) = &entry.identity else { continue };
            if matches(&identity.settings) && seen.insert(id) {
                let open = entry.streams.iter().filter(|(_, outbound)| !outbound.is_closed());
                found.extend(open.map(|(_, outbound)| (identity.clone(), outbound.clone())));
            }
        }
        found
    }

    /// The number of clients known here, registered or not.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ClientId {
        text.parse().expect("valid")
    }

    fn identity(version: &str) -> Identity {
        Identity { version: version.into(), ..Identity::default() }
    }

    fn names(changes: &Changes) -> (Vec<&str>, Vec<&str>) {
        (
            changes.clients.iter().map(|client| client.client_id.as_str()).collect(),
            changes.gone.iter().map(|gone| gone.client_id.as_str()).collect(),
        )
    }

    #[test]
    fn a_session_is_told_what_it_has_not_heard() {
        let now = Instant::now();
        let mut clients = Clients::new(10, false);
        assert_eq!(clients.register(&id("a"), identity("1"), now), Ok(true));
        let sequence = clients.snapshot(now).sequence;
        assert_eq!(clients.register(&id("b"), identity("1"), now), Ok(true));
        clients.terminate(&id("a"), "g");
        let changes = clients.since(sequence, now).expect("not behind");
        assert_eq!(names(&changes), (vec!["b"], vec!["a"]));
        assert!(changes.gone[0].terminated);
        assert_eq!(
            names(&clients.since(changes.sequence, now).expect("not behind")),
            (vec![], vec![])
        );
        assert_eq!(names(&clients.snapshot(now)), (vec!["b"], vec![]));
    }

    #[test]
    fn a_new_leader_is_told_how_long_each_has_been_silent() {
        let now = Instant::now();
        let mut clients = Clients::new(10, false);
        clients.register(&id("a"), identity("1"), now).expect("room");
        clients.register(&id("b"), identity("1"), now + Duration::from_secs(7)).expect("room");
        let changes = clients.snapshot(now + Duration::from_secs(40));
        let timed_out: Vec<u64> = changes.clients.iter().map(|client| client.silent_ms).collect();
        assert_eq!(timed_out, [40_000, 33_000]);
    }

    #[test]
    fn the_same_settings_again_are_no_news() {
        let now = Instant::now();
        let mut clients = Clients::new(10, false);
        assert_eq!(clients.register(&id("a"), identity("1"), now), Ok(true));
        assert_eq!(clients.register(&id("a"), identity("1"), now), Ok(false));
        assert_eq!(clients.register(&id("a"), identity("2"), now), Ok(true));
        assert_eq!(names(&clients.since(0, now).expect("not behind")), (vec!["a"], vec![]));
    }

    #[test]
    fn a_silent_client_is_gone_and_its_next_word_brings_it_back() {
        let start = Instant::now();
        let mut clients = Clients::new(10, false);
        let (outbound, _inbound) = mpsc::channel(1);
        clients.register(&id("a"), identity("1"), start).expect("room");
        clients.attach(&id("a"), outbound, start).expect("room");
        assert_eq!(clients.expire(start + CLIENT_TIMEOUT - Duration::from_millis(1)), 0);
        assert_eq!(clients.expire(start + CLIENT_TIMEOUT), 1);
        let changes = clients.since(1, start).expect("not behind");
        assert_eq!(names(&changes), (vec![], vec!["a"]));
        assert!(!changes.gone[0].terminated);
        clients.touch(&id("a"), start + CLIENT_TIMEOUT);
        assert_eq!(
            names(&clients.since(changes.sequence, start).expect("not behind")),
            (vec!["a"], vec![])
        );
    }

    #[test]
    fn a_silent_client_without_a_stream_is_forgotten() {
        let start = Instant::now();
        let mut clients = Clients::new(10, false);
        clients.touch(&id("a"), start);
        assert_eq!(clients.expire(start + CLIENT_TIMEOUT), 1);
        assert_eq!(clients.len(), 0);
        let changes = clients.since(0, start).expect("not behind");
        assert_eq!(names(&changes), (vec![], vec![]), "leaders never knew it");
    }

    #[test]
    fn over_the_bound_nobody_is_taken_in_and_those_inside_stay() {
        let now = Instant::now();
        let mut clients = Clients::new(1, false);
        clients.register(&id("a"), identity("1"), now).expect("room");
        assert_eq!(clients.register(&id("b"), identity("1"), now), Err(Full { max: 1 }));
        clients.touch(&id("b"), now);
        assert_eq!(clients.len(), 1);
        assert_eq!(clients.register(&id("a"), identity("2"), now), Ok(true));
    }

    #[test]
    fn a_session_that_missed_a_departure_must_start_anew() {
        let start = Instant::now();
        let mut clients = Clients::new(10, false);
        for n in 0..=DEPARTURES_MAX {
            clients.terminate(&id(&format!("c{n}")), "");
        }
        assert_eq!(clients.since(0, start), Err(Behind));
        assert_eq!(clients.since(1, start).expect("not behind").gone.len(), DEPARTURES_MAX);
    }

    #[test]
    fn commands_go_to_the_newest_open_stream() {
        let now = Instant::now();
        let mut clients = Clients::new(10, false);
        let (old, _old_end) = mpsc::channel(1);
        let (new, new_end) = mpsc::channel(1);
        clients.attach(&id("a"), old.clone(), now).expect("room");
        let stream = clients.attach(&id("a"), new.clone(), now).expect("room");
        assert!(clients.outbound("a").expect("open").same_channel(&new));
        drop(new_end);
        assert!(clients.outbound("a").expect("open").same_channel(&old));
        clients.detach(&id("a"), stream);
        assert!(clients.outbound("b").is_none());
    }

    #[test]
    fn those_heard_of_lately_are_alive() {
        let start = Instant::now();
        let mut clients = Clients::new(10, false);
        clients.touch(&id("a"), start);
        clients.touch(&id("b"), start + Duration::from_secs(5));
        assert_eq!(clients.seen_since(start + Duration::from_secs(1)), ["b"]);
    }

    #[test]
    fn one_user_cannot_fill_the_table_with_ids_or_with_settings() {
        let now = Instant::now();
        let mut clients = Clients::new(100, true);
        let mut register = |id: &str, bytes: usize| {
            let client_properties = [("k".to_owned(), "v".repeat(bytes))].into();
            let settings = Settings { client_properties, ..Settings::default() };
            let identity = Identity { settings, ..Identity::default() };
            clients.register(&id.parse().unwrap(), identity, now).is_ok()
        };
        assert_eq!(
            (0..5).filter(|n| register(&format!("a:big{n}"), 20 * SETTINGS_BYTES)).count(),
            4
        );
        assert_eq!((0..99).filter(|n| register(&format!("a:{n}"), 0)).count(), 5);
        assert!(register("b:1", 0));
        clients.expire(now + CLIENT_TIMEOUT);
        assert!(clients.shares.resize(None, 0, 100), "everything is released");
    }
}
