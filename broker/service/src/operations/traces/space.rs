//! Decides whether traces may be written. They must not take the space of messages.

use proto::queues::can_write;
use proto::trace::trace_topic;

use super::TraceOps;
use crate::replica::trace_buffer::GapCause;

/// Traces are written while they hold less than one part in this many of `log.retention_bytes`. The
/// limit does not count them.
const LOG_SHARE: u64 = 8;

impl TraceOps {
    pub(super) fn check_space(&self) -> Result<(), GapCause> {
        let topic = trace_topic();
        let config = self.view.topic(&topic);
        if !config.is_some_and(|config| config.queues > 0 && can_write(config.permission)) {
            return Err(GapCause::NoTopic);
        }

        if self.replica.disk.is_nearly_short() {
            return Err(GapCause::DiskSpace);
        }

        let limit = self.replica.tunables().retention.bytes;
        if limit > 0 && self.view.retained_of(&topic).bytes >= limit / LOG_SHARE {
            return Err(GapCause::LogShare);
        }
        Ok(())
    }
}
