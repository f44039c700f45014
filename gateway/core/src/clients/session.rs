//! Sessions with the leader of each broker group: they report this access point's clients, and
//! relay the leader's commands to them.
//!
//! A new leader or a broken stream starts a new session, which sends a full snapshot. After that
//! only changes are sent.

use std::{collections::HashMap, sync::Arc, time::Duration};

use proto::{
    BrokerName, ConsumerGroup, hop,
    limits::GRPC_BYTES,
    session::{
        Alive, Answered, Down, GroupSettings, Hello, Receipt, Up, down,
        sessions_client::SessionsClient, up,
    },
    v2::{Settings, telemetry_command::Command},
    wire,
};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming, metadata::MetadataMap};
use tracing::{debug, info};

use crate::{
    clients::{
        settings,
        table::Changes,
        telemetry::{consumer_group, language, settings_command},
    },
    forward::{channels::Lane, forwarder::wait},
    gateway::State,
};

/// Interval between liveness reports to a leader.
const ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum client ids in one liveness report.
const ALIVE_IDS_MAX: usize = 1000;

/// Timeout for a leader to open the session, or to read a message.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Delay before the next attempt, unless the directory changes first.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// How long delivery reports are collected, so that many share one message.
const REPORT_LINGER: Duration = Duration::from_millis(10);

/// Maximum delivery reports in one message.
const REPORT_BATCH_MAX: usize = 2048;

/// Capacity of the queue of messages to the leader.
const UP_MAX: usize = 64;

/// Interval between scans for timed-out clients.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Expires timed-out clients. Runs until dropped.
pub(crate) async fn expire(inner: Arc<State>) {
    let mut ticks = interval(EXPIRY_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        inner.registry.expire();
    }
}

/// Maintains one session with each broker group. Runs until dropped.
pub(crate) async fn run_all(inner: Arc<State>) {
    let mut changed = inner.forwarder.directory.changed();
    let mut links = JoinSet::new();
    let mut running: HashMap<BrokerName, AbortHandle> = HashMap::new();
    loop {
        changed.mark_unchanged();
        let groups = inner.forwarder.directory.groups();
        running.retain(|name, link| {
            let stays = groups.contains(name);
            if !stays {
                link.abort();
            }
            stays
        });
        for name in groups {
            running
                .entry(name.clone())
                .or_insert_with(|| links.spawn(run_group(Arc::clone(&inner), name)));
        }
        while links.try_join_next().is_some() {}
        if changed.changed().await.is_err() {
            return;
        }
    }
}

/// Maintains a session with one group's leader and syncs its users. Runs until dropped.
async fn run_group(inner: Arc<State>, group: BrokerName) {
    let users = async {
        if let Some(authorizer) = &inner.authorizer {
            inner.forwarder.sync_users(&group, authorizer.users()).await;
        }
    };
    tokio::join!(run_sessions(&inner, &group), users);
}

async fn run_sessions(inner: &State, group: &BrokerName) {
    let mut changed = inner.forwarder.directory.changed();
    loop {
        changed.mark_unchanged();
        let view = inner.forwarder.directory.group(group);
        if let Some(leader) = view.and_then(|view| view.leader.clone()) {
            let end = Session { inner, group, leader: &leader }.run().await;
            debug!(%group, %leader, %end, "session ended");
        }
        wait(&mut changed, RETRY_DELAY).await;
    }
}

/// One session.
struct Session<'a> {
    inner: &'a State,
    group: &'a BrokerName,
    leader: &'a str,
}

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
enum SessionEnd {
    #[error("leader not reached")]
    NotConnected,
    #[error("leader refused: {0}")]
    Refused(tonic::Status),
    #[error("leader did not respond in time")]
    TimedOut,
    #[error("leader closed the session")]
    Closed,
    #[error("session broke: {0}")]
    Broken(tonic::Status),
    #[error("another leader")]
    Superseded,
    #[error("too far behind")]
    Behind,
}

impl Session<'_> {
    async fn run(&self) -> SessionEnd {
        match self.exchange().await {
            Ok(never) => match never {},
            Err(end) => end,
        }
    }

    async fn exchange(&self) -> Result<std::convert::Infallible, SessionEnd> {
        let inner = self.inner;
        let (up, outgoing) = mpsc::channel(UP_MAX);
        let mut clients_changed = inner.registry.changed();
        let mut directory_changed = inner.forwarder.directory.changed();
        let mut incoming = self.open(&up, outgoing).await?;
        let _open = inner.sessions.add(self.group);
        info!(group = %self.group, leader = %self.leader, "session opened");
        clients_changed.mark_unchanged();
        let snapshot = inner.registry.lock().snapshot(Instant::now().into_std());
        let mut cursor = send_changes(&up, self.authorized(snapshot)).await?;
        let mut reports_changed = inner.reports.changed();
        let mut report_cursor = self.send_reports(&up, 0).await?;
        let mut alive_ticks = interval(ALIVE_INTERVAL);
        alive_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut alive_since = Instant::now() - ALIVE_INTERVAL;
        loop {
            tokio::select! {
                received = incoming.message() => match received {
                    Ok(Some(down)) => {
                        if let Some(receipt) = self.handle_event(down) {
                            send_event(&up, up::Event::Receipt(receipt)).await?;
                        }
                    }
                    Ok(None) => return Err(SessionEnd::Closed),
                    Err(status) => return Err(SessionEnd::Broken(status)),
                },
                Ok(()) = clients_changed.changed() => {
                    let changes = inner.registry.lock().since(cursor, Instant::now().into_std());
                    let changes = changes.map_err(|_| SessionEnd::Behind)?;
                    cursor = send_changes(&up, self.authorized(changes)).await?;
                }
                Ok(()) = reports_changed.changed() => {
                    tokio::time::sleep(REPORT_LINGER).await;
                    reports_changed.mark_unchanged();
                    report_cursor = self.send_reports(&up, report_cursor).await?;
                }
                now = alive_ticks.tick() => {
                    let ids = inner.registry.lock().seen_since(alive_since.into_std());
                    alive_since = now;
                    for ids in ids.chunks(ALIVE_IDS_MAX) {
                        let alive = Alive { client_ids: ids.to_vec() };
                        send_event(&up, up::Event::Alive(alive)).await?;
                    }
                }
                Ok(()) = directory_changed.changed() => {
                    let view = inner.forwarder.directory.group(self.group);
                    let leader = view.and_then(|view| view.leader.clone());
                    if leader.is_some_and(|leader| leader != self.leader) {
                        return Err(SessionEnd::Superseded);
                    }
                }
            }
        }
    }

    /// Leaves out clients that are authorized only in other clusters of a shared NameServer.
    fn authorized(&self, mut changes: Changes) -> Changes {
        let view = self.inner.forwarder.directory.group(self.group);
        let cluster = view.as_ref().map_or("", |view| &view.cluster);
        let clients = self.inner.registry.lock();
        changes.clients.retain(|client| clients.is_authorized_in(&client.client_id, cluster));
        changes
    }

    /// Sends the delivery reports from position `cursor` on, and returns the next position.
    async fn send_reports(
        &self,
        up: &mpsc::Sender<Up>,
        mut cursor: u64,
    ) -> Result<u64, SessionEnd> {
        loop {
            let (reports, now) = self.inner.reports.since(self.group, cursor, REPORT_BATCH_MAX);
            cursor = now;
            if reports.is_empty() {
                return Ok(cursor);
            }
            send_event(up, up::Event::Answered(Answered { answers: reports })).await?;
        }
    }

    async fn open(
        &self,
        up: &mpsc::Sender<Up>,
        outgoing: mpsc::Receiver<Up>,
    ) -> Result<Streaming<Down>, SessionEnd> {
        let config = &self.inner.config;
        let hello = Hello {
            access_point: config.access_point.clone(),
            boot_id: config.boot_id,
            wire_oldest: wire::supported().oldest(),
            wire_newest: wire::supported().newest(),
        };
        send_event(up, up::Event::Hello(hello)).await?;
        let channels = &self.inner.forwarder.channels;
        let channel = channels
            .get(self.leader, Lane::Streams)
            .await
            .map_err(|_not_connected| SessionEnd::NotConnected)?;
        let mut metadata = MetadataMap::new();
        hop::mark(&mut metadata, self.group);
        let request = Request::from_parts(
            metadata,
            tonic::Extensions::default(),
            ReceiverStream::new(outgoing),
        );
        // A transaction check carries the message.
        let mut sessions = SessionsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let opened = timeout(LEADER_TIMEOUT, sessions.open(request)).await;
        match opened {
            Ok(Ok(incoming)) => Ok(incoming.into_inner()),
            Ok(Err(status)) => {
                match hop::leader(&status) {
                    Some(leader) => {
                        self.inner.forwarder.directory.report_leader(self.group, leader);
                    }
                    // The connection is shared, and broken for all its users.
                    None if hop::outcome(&status).is_none() => {
                        channels.drop_connection(self.leader, Lane::Streams);
                    }
                    None => {}
                }
                Err(SessionEnd::Refused(status))
            }
            Err(_) => {
                channels.drop_connection(self.leader, Lane::Streams);
                Err(SessionEnd::TimedOut)
            }
        }
    }

    /// Handles a message from the leader. Returns a receipt if the leader requested one.
    fn handle_event(&self, down: Down) -> Option<Receipt> {
        match down.event {
            Some(down::Event::Command(to)) => {
                let command = to.command?;
                if let Some(Command::VerifyMessageCommand(verify)) = &command.command {
                    self.inner.verifications.add(&to.client_id, &verify.nonce, self.group);
                }

                let handed = self.inner.registry.command(&to.client_id, command);
                if !handed {
                    debug!(client_id = %to.client_id, "command dropped: the client's stream is closed or full");
                }
                return (to.nonce > 0).then_some(Receipt { nonce: to.nonce, handed });
            }
            Some(down::Event::Settings(settings)) => self.push_settings(&settings),
            None => debug!(group = %self.group, "empty message from the leader"),
        }
        None
    }

    /// Pushes a consumer group's changed settings to its members.
    fn push_settings(&self, changed: &GroupSettings) {
        let Ok(group) = changed.group.parse::<ConsumerGroup>() else {
            debug!(group = %changed.group, "settings of a group with an invalid name");
            return;
        };
        self.inner.consumer_groups.put(group.clone(), changed.clone());
        let is_member =
            |settings: &Settings| consumer_group(settings).ok().flatten().as_ref() == Some(&group);
        let members = self.inner.registry.lock().matching(is_member);
        for (identity, outbound) in members {
            let received = &identity.settings;
            let client_language = language(received, proto::v2::Language::Unspecified);
            let merged = settings::merge(received, Some(changed), client_language);
            if outbound.try_send(Ok(settings_command(merged))).is_err() {
                debug!(%group, "settings dropped: the member's stream is closed or full");
            }
        }
    }
}

/// Sends changes, departures first, since a client may have come back.
async fn send_changes(up: &mpsc::Sender<Up>, changes: Changes) -> Result<u64, SessionEnd> {
    for gone in changes.gone {
        send_event(up, up::Event::Gone(gone)).await?;
    }
    for lost in changes.lost {
        send_event(up, up::Event::Lost(lost)).await?;
    }
    for client in changes.clients {
        send_event(up, up::Event::Client(client)).await?;
    }
    Ok(changes.sequence)
}

async fn send_event(up: &mpsc::Sender<Up>, event: up::Event) -> Result<(), SessionEnd> {
    match timeout(LEADER_TIMEOUT, up.send(Up { event: Some(event) })).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_closed)) => Err(SessionEnd::Closed),
        Err(_) => Err(SessionEnd::TimedOut),
    }
}
