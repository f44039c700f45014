//! Attributes, and the lag of lite consumer groups.

use std::time::Instant;

use proto::{ConsumerGroup, Topic, lite::is_lite};

use crate::{
    Error,
    engine::{Broker, Command, View, error::store},
    lite::commands::{Attributes, LiteCommand},
    offsets::state::view::Backlog,
    settings::ops::put::next_version,
};

/// Subscribed lite topics scanned per lock of the state, which blocks applying.
const PAGE: usize = 256;

impl Broker {
    /// A `version` of 0 lets this broker group choose one.
    pub(crate) async fn put_attributes(
        &self,
        attributes: Attributes,
        version: u64,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.leading()?;
        let current = self.view.read(|state| state.attributes_version(&attributes));
        let version = next_version(version, current);
        let put = LiteCommand::PutAttributes { version, attributes: attributes.clone() };
        self.propose(&Command::Lite(put), deadline).await?;
        tracing::info!(?attributes, "attributes set");
        Ok(())
    }

    /// Adds the rows of lite topics to the row before them, which is a queue of their parent.
    pub(crate) fn sum_lite(mut rows: Vec<(Topic, Backlog)>) -> Vec<(Topic, Backlog)> {
        rows.dedup_by(|(_, lite), (_, sum)| {
            let merges = is_lite(lite.progress.queue);
            if merges {
                let (sum_at, at) = (&mut sum.progress, lite.progress);
                sum_at.max.0 += at.max.0;
                sum_at.next.0 += at.next.0;
                sum_at.committed.0 += at.committed.0;
                sum_at.in_flight += at.in_flight;
                sum_at.waiting += at.waiting;
                sum.ready += lite.ready;
                sum.in_flight += lite.in_flight;
                sum.at_limit |= lite.at_limit;
                sum.last_consumed = sum.last_consumed.max(lite.last_consumed);
            }
            merges
        });
        rows
    }
}

impl View {
    /// Appends a row for each subscribed lite topic in which the consumer group has lag.
    pub(crate) fn add_lite_backlogs(
        &self,
        (group, topic): (&ConsumerGroup, &Topic),
        rows: &mut Vec<(Topic, Backlog)>,
    ) -> Result<(), Error> {
        let (now, mut after) = (self.now(), None);
        loop {
            after = self.read(|state| {
                let mut last = None;
                for name in state.subscribed_after(group, after.take()).take(PAGE) {
                    last = Some(name);
                    let queue = state.lite_queue(topic, name);
                    let progress = queue.and_then(|queue| state.progress(group, topic, queue));
                    if let Some(at) = progress.filter(|at| at.lag() > 0) {
                        let backlog = state.backlog(group, topic, at.queue, now);
                        rows.extend(
                            backlog.map_err(|error| store(&error))?.map(|it| (topic.clone(), it)),
                        );
                    }
                }
                Ok::<_, Error>(last.cloned())
            })?;
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
