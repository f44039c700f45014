//! Wakes the tasks and requests that wait for a change of the state.

use std::fmt;
use std::sync::{Arc, OnceLock};

use proto::{ConsumerGroup, lite::is_lite};
use tokio::sync::{broadcast, watch};

use super::alarm::Alarm;
use super::long_poll::SubscriptionKey;
use super::pull_waiters::PullWaiters;
use super::receive_waiters::ReceiveWaiters;
use super::subscribers::Subscribers;
use crate::machine::Effect;
use crate::replica::trace_buffer::{GapCause, TraceBuffer};

/// Maximum consumer group changes by which an access point may lag.
const GROUP_CHANGES_CAPACITY: usize = 256;

/// Notifies waiters of state changes. `apply` calls it on its own thread.
#[derive(Debug)]
pub struct Signals {
    waiting: Arc<ReceiveWaiters>,
    pub readers: Arc<PullWaiters>,
    pub(crate) subscribers: Subscribers,
    pub topics: watch::Sender<u64>,
    pub groups: broadcast::Sender<ConsumerGroup>,
    pub(crate) live_settings: watch::Sender<u64>,
    pub users: watch::Sender<u64>,
    pub(crate) on_users: OnceLock<UsersHook>,
    pub(crate) checks: Alarm,
    pub timers: Alarm,
    pub traces: TraceBuffer,
}

impl Signals {
    /// Creates signals that wake the consumers in `waiting` and `readers`.
    pub fn new(waiting: Arc<ReceiveWaiters>, readers: Arc<PullWaiters>) -> Arc<Self> {
        let topics = watch::Sender::new(0);
        let groups = broadcast::Sender::new(GROUP_CHANGES_CAPACITY);
        let live_settings = watch::Sender::new(0);
        let checks = Alarm::default();
        let timers = Alarm::default();
        let users = watch::Sender::new(0);
        let on_users = OnceLock::new();
        Arc::new(Signals {
            waiting,
            readers,
            subscribers: Subscribers::default(),
            topics,
            groups,
            live_settings,
            users,
            on_users,
            checks,
            timers,
            traces: TraceBuffer::default(),
        })
    }

    /// Dispatches the effects of an apply.
    pub fn dispatch(&self, effects: &[Effect]) {
        let mut users_changed = false;
        for effect in effects {
            match effect {
                Effect::LiteChanged { group, client, queue } => {
                    self.subscribers.changed(group, client, *queue);
                }
                // The effect above wakes the clients that subscribe by name.
                Effect::Appended { topic, queue } if is_lite(*queue) => {
                    self.subscribers.lite_topic_changed(topic, *queue, None);
                }
                Effect::Visible { group, topic, queue, .. } if is_lite(*queue) => {
                    self.subscribers.lite_topic_changed(topic, *queue, Some(group));
                }
                Effect::Appended { topic, queue } => {
                    self.waiting.appended(topic);
                    self.readers.wake(topic, *queue);
                }
                Effect::Visible { group, topic, at, .. } => {
                    let subscription =
                        SubscriptionKey { group: group.clone(), topic: topic.clone() };
                    self.waiting.due_at(&subscription, *at);
                }
                Effect::Reset { group, topic, queue, at } => {
                    if is_lite(*queue) {
                        self.subscribers.lite_topic_changed(topic, *queue, Some(group));
                    }
                    let subscription =
                        SubscriptionKey { group: group.clone(), topic: topic.clone() };
                    self.waiting.due_at(&subscription, *at);
                    self.readers.wake(topic, *queue);
                }
                Effect::Orphaned { at } => self.checks.due(*at),
                Effect::Scheduled { due } => self.timers.due(*due),
                Effect::TopicChanged { topic } => {
                    self.topics.send_modify(|count| *count += 1);
                    // The topic may be deleted or no longer readable.
                    self.waiting.appended(topic);
                    self.readers.wake_topic(topic);
                }
                Effect::GroupChanged { group } => {
                    self.subscribers.group_changed(group);
                    // There may be no receivers.
                    drop(self.groups.send(group.clone()));
                }
                Effect::LiveSettingChanged => {
                    self.live_settings.send_modify(|count| *count += 1);
                }
                Effect::UsersChanged => users_changed = true,
                Effect::Traced(_) | Effect::TracingEnded { .. } if !self.traces.is_leading() => {}
                Effect::Traced(event) => self.traces.add((**event).clone()),
                Effect::TracingEnded { topic, at } => {
                    self.traces.add_gap(Some(topic), GapCause::TracingEnded, *at);
                }
            }
        }
        if users_changed {
            self.on_users.get().inspect(|hook| hook.run());
            self.users.send_modify(|count| *count += 1);
        }
    }
}

/// See `View::on_users`.
pub(crate) struct UsersHook(pub(crate) Box<dyn Fn() + Send + Sync>);

impl UsersHook {
    pub(crate) fn run(&self) {
        self.0();
    }
}

impl fmt::Debug for UsersHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UsersHook")
    }
}
