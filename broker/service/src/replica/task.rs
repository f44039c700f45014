//! A background task, with a declaration of its cost.
//!
//! `broker/costs` takes every task that a broker starts, and checks its declaration.

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// It runs until its `JoinSet` is dropped.
#[must_use = "a task does nothing until it is spawned"]
pub struct Task {
    pub(crate) name: &'static str,
    pub(crate) lists_all: bool,
    /// Boxed, so that tokio's task code is compiled once and not for each future.
    pub(crate) future: BoxFuture<'static, ()>,
}

impl Task {
    /// A task whose rounds cost the same however many tenants there are.
    pub fn new(name: &'static str, run: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { name, lists_all: false, future: run.boxed() }
    }

    /// A task that reads the data of all tenants. It must lock the state for one page at a time.
    pub fn listing(name: &'static str, run: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { name, lists_all: true, future: run.boxed() }
    }

    pub fn spawn(self, tasks: &mut JoinSet<()>) {
        self.spawn_on(tasks, &Handle::current());
    }

    pub(crate) fn spawn_on(self, tasks: &mut JoinSet<()>, runtime: &Handle) {
        #[cfg(count_steps)]
        if let Some(test) = INTERCEPTOR.with(|sender| sender.get().cloned()) {
            return drop(test.send(self));
        }

        tracing::trace!(name = self.name, lists_all = self.lists_all, "starting a task");
        tasks.spawn_on(self.future, runtime);
    }
}

#[cfg(count_steps)]
thread_local! {
    /// Gets the tasks that this thread would spawn.
    pub(crate) static INTERCEPTOR: std::cell::OnceCell<std::sync::mpsc::Sender<Task>> =
        const { std::cell::OnceCell::new() };
}
