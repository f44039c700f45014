//! The audit log: events with the target `audit`, and their counters. Refusals are logged here, and
//! changes in `admin::audit`.

use std::{
    collections::HashSet,
    fmt::Display,
    net::IpAddr,
    sync::LazyLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use tracing::warn;

/// The `tracing` target of audit events.
pub(crate) const TARGET: &str = "audit";

/// The administrative changes in the log of this process.
pub(crate) static CHANGES: LazyLock<Counter> = LazyLock::new(Counter::default);

/// Identical refusals are logged once per interval; all are counted.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum distinct refusals logged per interval.
const LINES_PER_INTERVAL: usize = 1000;

/// Why something was refused: the label of the counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Reason {
    Authentication,
    Authorization,
    Node,
    Tls,
}

impl Reason {
    const ALL: [Self; 4] = [Self::Authentication, Self::Authorization, Self::Node, Self::Tls];

    fn label(self) -> ReasonLabel {
        let reason = match self {
            Self::Authentication => "authentication",
            Self::Authorization => "authorization",
            Self::Node => "node",
            Self::Tls => "tls",
        };
        ReasonLabel { reason }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

/// The user, source address and operation of an audit event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject<'a> {
    /// As claimed; empty without credentials.
    pub(crate) user: &'a str,
    pub(crate) source: IpAddr,
    pub(crate) operation: &'a str,
}

/// The audit log of one process.
#[derive(Debug)]
pub(crate) struct Audit {
    refusals: Family<ReasonLabel, Counter>,
    recent: Mutex<Recent>,
}

/// Refusals of the current interval.
#[derive(Debug)]
struct Recent {
    since: Instant,
    seen: HashSet<(Reason, IpAddr, String, String)>,
    /// Refusals suppressed since the last log line.
    suppressed: u64,
}

impl Default for Audit {
    fn default() -> Self {
        let refusals = Family::<ReasonLabel, Counter>::default();
        // A series that starts at 0 shows its first increase.
        for reason in Reason::ALL {
            refusals.get_or_create(&reason.label()).inc_by(0);
        }
        let recent = Recent { since: Instant::now(), seen: HashSet::new(), suppressed: 0 };
        Self { refusals, recent: Mutex::new(recent) }
    }
}

impl Audit {
    /// Adds the counters to a server's metrics.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Requests and connections refused, or in audit mode those that would be";
        registry.register("auth_refusals", help, self.refusals.clone());
        registry.register("admin_changes", "Administrative changes requested", CHANGES.clone());
    }

    /// Records a refusal. If `enforced` is false, it did not take effect.
    pub(crate) fn refused(
        &self,
        of: Subject<'_>,
        reason: Reason,
        why: &dyn Display,
        enforced: bool,
    ) {
        self.refusals.get_or_create(&reason.label()).inc();
        let mut recent = self.recent.lock();
        let Some(suppressed) = recent.admit(of, reason, Instant::now()) else { return };
        drop(recent);
        let Subject { user, source, operation } = of;
        let event = if enforced { "refused" } else { "would be refused" };
        let user = printable(user);
        let reason = printable(&why.to_string());
        warn!(target: TARGET, user, %source, operation, reason, suppressed, "{event}");
    }
}

/// Writes unprintable characters as JSON's `\uXXXX`. The text format would use Rust's escapes for them,
/// which log parsers reject.
pub(crate) fn printable(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for c in text.chars() {
        if c == '\0' || c.escape_debug().len() > 2 {
            result.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            result.push(c);
        }
    }
    result
}

impl Recent {
    /// If this refusal should be logged, returns the number suppressed since the last line.
    fn admit(&mut self, of: Subject<'_>, reason: Reason, now: Instant) -> Option<u64> {
        if now.duration_since(self.since) >= REPEAT_INTERVAL {
            self.since = now;
            self.seen.clear();
        }
        let key = (reason, of.source, of.user.to_owned(), of.operation.to_owned());
        if self.seen.len() < LINES_PER_INTERVAL && self.seen.insert(key) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_are_counted_instead_of_logged() {
        let mut recent = Audit::default().recent.into_inner();
        let start = recent.since;
        let mut admit = |user: &str, at| {
            let of = Subject { user, source: [10, 0, 0, 1].into(), operation: "SendMessage" };
            recent.admit(of, Reason::Authorization, at)
        };
        assert_eq!((admit("a", start), admit("a", start)), (Some(0), None));
        assert_eq!(admit("b", start), Some(1));
        let logged = (0..2000).filter(|n| admit(&n.to_string(), start).is_some()).count();
        assert_eq!(logged, LINES_PER_INTERVAL - 2);
        assert_eq!(admit("a", start + REPEAT_INTERVAL), Some(1002));
    }
}
