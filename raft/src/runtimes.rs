//! The runtimes on which a replica's tasks run.

use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Where [`Group::start_on`](crate::Group::start_on) runs a replica.
#[derive(Debug, Clone)]
pub struct Runtimes {
    pub(crate) core: Handle,
    pub(crate) control: Handle,
    pub(crate) apply: Option<Handle>,
    pub(crate) send: Option<Handle>,
}

impl Runtimes {
    /// `core` runs every step of an entry: batching, consensus, replication and apply. `control`
    /// runs the Raft port and the background tasks, and keeps responding while an apply blocks.
    ///
    /// Each should be a multi-thread runtime with one worker: on a current-thread runtime, disk I/O
    /// runs inline. Shut `core` down last.
    pub fn new(core: Handle, control: Handle) -> Runtimes {
        Runtimes { core, control, apply: None, send: None }
    }

    /// Has the leader apply large entries on `apply`, while `core` replicates the next ones. Shut it
    /// down after `core`.
    #[must_use]
    pub fn with_apply(self, apply: Handle) -> Runtimes {
        Runtimes { apply: Some(apply), ..self }
    }

    /// Has the leader encrypt and write large entries to its followers on `send`. Shut it down after
    /// `core`.
    #[must_use]
    pub fn with_send(self, send: Handle) -> Runtimes {
        Runtimes { send: Some(send), ..self }
    }

    /// Everything on the caller's runtime.
    ///
    /// # Panics
    /// Outside a runtime.
    pub fn current() -> Runtimes {
        Runtimes::new(Handle::current(), Handle::current())
    }
}

/// Runs `work`, and so the tasks that it spawns, on `runtime`. Dropping the future cancels it.
pub(crate) async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = Result<T, crate::Error>> + Send + 'static,
) -> Result<T, crate::Error> {
    let mut task = JoinSet::new();
    task.spawn_on(work, runtime);
    let ended = task.join_next().await.expect("it was just spawned");
    ended.unwrap_or_else(|error| Err(crate::Error::Task { reason: error.to_string() }))
}
