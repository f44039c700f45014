//! The settings that all runtimes of a broker share.

use std::time::Duration;

use tokio::runtime::Builder;

/// Threads of a runtime for calls that block, such as reads of a log that is not cached.
const MAX_BLOCKING_THREADS: usize = 512;
/// How long such a thread waits for another call. Idle threads take the calls in turns, so with a
/// longer time the periodic tasks alone would keep all threads of a burst alive.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A runtime with this many worker threads.
pub fn runtime_builder(name: &str, workers: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(workers).thread_name(name).enable_all();
    builder.max_blocking_threads(MAX_BLOCKING_THREADS).thread_keep_alive(IDLE_TIMEOUT);
    builder
}
