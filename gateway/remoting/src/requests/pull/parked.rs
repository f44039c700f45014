//! The pulls of one connection that wait at this node's broker. They are records in a table, and
//! share one task and one timer.

use std::{
    collections::BTreeMap,
    future::pending,
    pin::pin,
    sync::Arc,
    task::{Wake, Waker},
    time::Instant,
};

use futures::FutureExt;
use tokio::{
    sync::mpsc::{self, error::SendError},
    time::sleep_until,
};

use super::pending::PendingPull;
use crate::{
    connection::{Connection, Phase},
    server::Server,
};

/// Pulls that run before other tasks get a turn. One message may wake thousands.
pub(super) const PULLS_PER_TURN: usize = 16;

/// When a pull's wait ends, and a serial number.
type Key = (Instant, u64);

enum Event {
    Park(Box<PendingPull>),
    Wake(Key),
}

/// The handle of a connection's table. The requests in flight bound its events.
#[derive(Clone)]
pub(super) struct ParkedPulls(mpsc::UnboundedSender<Event>);

struct PullWaker {
    table: ParkedPulls,
    key: Key,
}

impl Wake for PullWaker {
    fn wake(self: Arc<Self>) {
        // The connection may have ended.
        let _ = self.table.0.send(Event::Wake(self.key));
    }
}

impl ParkedPulls {
    /// Starts the task, which ends with the connection.
    pub(super) fn spawn(server: &Arc<Server>, connection: &Arc<Connection>) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        tokio::spawn(Self(sender.clone()).serve(
            Arc::clone(server),
            Arc::clone(connection),
            events,
        ));
        Self(sender)
    }

    /// Runs a pull, and parks it if it must wait. Most do either at once. One that needs a quorum,
    /// the disk or another node gets a task.
    pub(super) fn start(&self, pull: Box<PendingPull>) {
        let mut run = Box::pin(self.clone().run(pull));
        if run.as_mut().now_or_never().is_none() {
            tokio::spawn(run);
        }
    }

    async fn run(self, pull: Box<PendingPull>) {
        let Some(pull) = pull.run().await else { return };
        if let Err(SendError(Event::Park(pull))) = self.0.send(Event::Park(pull)) {
            pull.cancel();
        }
    }

    async fn serve(
        self,
        server: Arc<Server>,
        connection: Arc<Connection>,
        mut events: mpsc::UnboundedReceiver<Event>,
    ) {
        let mut parked = BTreeMap::<Key, Box<PendingPull>>::new();
        let mut serial = 0;
        let mut resumed = 0;
        let mut closed = pin!(connection.reached(Phase::Released));
        let mut users_changed = pin!(next_change_of_users(&server));
        let mut timer = pin!(sleep_until(Instant::now().into()));
        loop {
            let first = parked.keys().next().copied();
            if let Some((due, _)) = first.filter(|(due, _)| timer.deadline() != (*due).into()) {
                timer.as_mut().reset(due.into());
            }
            let event = tokio::select! {
                biased;
                () = &mut closed => break,
                () = &mut users_changed => {
                    users_changed.set(next_change_of_users(&server));
                    parked.retain(|_, pull| !pull.refuse_if_revoked());
                    continue;
                }
                () = &mut timer, if first.is_some() => first.map(Event::Wake),
                event = events.recv() => event,
            };
            match event.expect("this task holds a sender") {
                Event::Park(pull) if pull.refuse_if_revoked() => {}
                Event::Park(mut pull) => {
                    serial += 1;
                    let key = (pull.wait_until(), serial);
                    pull.wake_on_change(Waker::from(Arc::new(PullWaker {
                        table: self.clone(),
                        key,
                    })));
                    parked.insert(key, pull);
                }
                Event::Wake(key) => {
                    let Some(pull) = parked.remove(&key) else { continue };
                    self.start(pull);
                    resumed += 1;
                    if resumed % PULLS_PER_TURN == 0 {
                        tokio::task::yield_now().await;
                    }
                }
            }
        }
        events.close();
        parked.into_values().for_each(|pull| pull.cancel());
        while let Some(event) = events.recv().await {
            if let Event::Park(pull) = event {
                pull.cancel();
            }
        }
    }
}

/// Completes at the first change after this call.
fn next_change_of_users(server: &Server) -> impl Future<Output = ()> {
    let users = server
        .authorizer
        .as_ref()
        .map(|authorizer| (authorizer.users(), authorizer.users().generation()));
    async move {
        match users {
            Some((users, generation)) => users.until_changed(generation).await,
            None => pending().await,
        }
    }
}
