//! The single writer of the history, which timestamps all events with one clock.

use std::fs::File;
use std::io::BufWriter;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use parking_lot::Mutex;

use crate::history::{Body, Observation, Process, Writer};

/// The idle time after which the history is flushed, so that it survives a crash of this process.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

type Line = (u64, Process, Body);

/// Records events in timestamp order.
#[derive(Debug)]
pub struct Recorder {
    start: Instant,
    sender: Mutex<Option<Sender<Line>>>,
    writing: Mutex<Option<JoinHandle<Result<()>>>>,
}

impl Recorder {
    /// Creates the history file and starts its clock.
    pub fn create(path: &Path) -> Result<Self> {
        let file = File::create(path).with_context(|| path.display().to_string())?;
        let (sender, receiver) = channel();
        let writing = std::thread::spawn(move || write(&receiver, file));
        Ok(Self {
            start: Instant::now(),
            sender: Mutex::new(Some(sender)),
            writing: Mutex::new(Some(writing)),
        })
    }

    /// Nanoseconds since the start.
    #[must_use]
    pub fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Records an event and returns its timestamp. Does nothing after [`Recorder::finish`].
    pub fn record(&self, process: Process, body: Body) -> u64 {
        // The timestamp is taken under the lock, so lines are in timestamp order.
        let sender = self.sender.lock();
        let now = self.now();
        if let Some(sender) = &*sender {
            // If the writer has exited, `finish` reports its error.
            let _ = sender.send((now, process, body));
        }
        now
    }

    pub fn observe(&self, observation: Observation) -> u64 {
        self.record(Process::Observer, Body::Observed(observation))
    }

    /// Closes the history. Fails if it could not be written.
    pub fn finish(&self) -> Result<()> {
        drop(self.sender.lock().take());
        let writing = self.writing.lock().take();
        let writing = writing.context("the history is already closed")?;
        writing.join().map_err(|_| anyhow!("the history writer panicked"))?
    }
}

fn write(receiver: &Receiver<Line>, file: File) -> Result<()> {
    let mut writer = Writer::new(BufWriter::new(file));
    loop {
        match receiver.recv_timeout(FLUSH_INTERVAL) {
            Ok((time, process, body)) => {
                writer.write(time, process, body)?;
            }
            Err(RecvTimeoutError::Timeout) => writer.flush()?,
            Err(RecvTimeoutError::Disconnected) => return Ok(writer.flush()?),
        }
    }
}
