//! The validity periods of a node's certificates: the check at a reload, warnings and the metric.

use std::path::{Path, PathBuf};

use prometheus_client::metrics::{family::Family, gauge::Gauge};
use tracing::warn;

use super::{certificate::Certificate, pem, tls::TlsError};

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Warnings start this long before the expiry, but not before the last quarter of the validity.
const WARNING_SECONDS: i64 = 30 * DAY_SECONDS;

/// The earliest expiry in each file, by the label `file`.
pub(super) type ExpiryMetric = Family<[(&'static str, &'static str); 1], Gauge>;

/// The certificates that a handshake with this node depends on. None if it is self-signed.
#[derive(Debug, Default)]
pub(super) struct Expiry(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    /// The value of the metric's label.
    file: &'static str,
    path: PathBuf,
    /// The position in the file, from 1.
    number: usize,
    certificate: Certificate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    NotYetValid,
    Valid,
    ExpiresSoon,
    Expired,
}

/// The day and the statuses of the last warnings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Warned(i64, Vec<Status>);

/// Seconds since the epoch.
pub(super) fn now() -> i64 {
    (proto::clock::wall_now().0 / 1000).cast_signed()
}

impl Expiry {
    pub(super) fn of_chain(path: &Path, chain: &[Certificate]) -> Self {
        Self(entries("certificate", path, chain).collect())
    }

    /// Adds the CA that issued the chain, or any CA if none did; of several, the valid one that
    /// lasts longest. The others may have expired, as in a bundle or after a rotation.
    pub(super) fn add_ca(&mut self, path: &Path, roots: &[Certificate], now: i64) {
        let best = entries("ca", path, roots).max_by_key(|root| {
            let Certificate { subject, not_after, .. } = &root.certificate;
            let is_issuer = self.0.iter().any(|entry| entry.certificate.issuer == *subject);
            (is_issuer, root.is_valid(now), *not_after)
        });
        self.0.extend(best);
    }

    /// Refuses a certificate that is not valid now. One that is in use already passes, so that it
    /// does not block the reload of other files.
    pub(super) fn check_replaces(&self, in_use: &Self, now: i64) -> Result<(), TlsError> {
        let is_new = |new: &Entry| in_use.0.iter().all(|old| old.certificate != new.certificate);
        match self.0.iter().find(|entry| !entry.is_valid(now) && is_new(entry)) {
            Some(entry) => Err(TlsError::certificates(&entry.path, pem::invalid(entry.at(now)))),
            None => Ok(()),
        }
    }

    /// Warns once a day, and whenever a status changes.
    pub(super) fn warn(&self, last: &mut Warned, now: i64) {
        let current =
            Warned(now / DAY_SECONDS, self.0.iter().map(|entry| entry.status(now)).collect());
        if *last == current {
            return;
        }
        *last = current;
        for entry in self.0.iter().filter(|entry| entry.status(now) != Status::Valid) {
            warn!(
                file = %entry.path.display(),
                "{}; clients and nodes that verify it can connect only while it is valid. Replace the file",
                entry.at(now)
            );
        }
    }

    pub(super) fn earliest(&self) -> Option<i64> {
        self.0.iter().map(|entry| entry.certificate.not_after).min()
    }

    pub(super) fn export(&self, metric: &ExpiryMetric) {
        for file in ["certificate", "ca"] {
            let of_file = self.0.iter().filter(|entry| entry.file == file);
            if let Some(earliest) = of_file.map(|entry| entry.certificate.not_after).min() {
                metric.get_or_create(&[("file", file)]).set(earliest);
            }
        }
    }
}

fn entries(file: &'static str, path: &Path, all: &[Certificate]) -> impl Iterator<Item = Entry> {
    all.iter().cloned().zip(1..).map(move |(certificate, number)| Entry {
        file,
        path: path.to_owned(),
        number,
        certificate,
    })
}

impl Entry {
    fn status(&self, now: i64) -> Status {
        let Certificate { not_before, not_after, .. } = self.certificate;
        if now > not_after {
            Status::Expired
        } else if now < not_before {
            Status::NotYetValid
        } else if not_after - now < WARNING_SECONDS.min((not_after - not_before) / 4) {
            Status::ExpiresSoon
        } else {
            Status::Valid
        }
    }

    fn is_valid(&self, now: i64) -> bool {
        matches!(self.status(now), Status::Valid | Status::ExpiresSoon)
    }

    /// Describes the status at this time.
    fn at(&self, now: i64) -> String {
        let (verb, time) = match self.status(now) {
            Status::NotYetValid => ("is not valid before", self.certificate.not_before),
            Status::Valid | Status::ExpiresSoon => ("expires at", self.certificate.not_after),
            Status::Expired => ("expired at", self.certificate.not_after),
        };
        let time = jiff::Timestamp::from_second(time).unwrap_or(jiff::Timestamp::MAX);
        format!("certificate {} {verb} {time}", self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::{Status::*, *};

    fn certificate(subject: &str, issuer: &str, days: std::ops::Range<i64>) -> Certificate {
        Certificate {
            is_version_1: false,
            issuer: issuer.into(),
            subject: subject.into(),
            not_before: days.start * DAY_SECONDS,
            not_after: days.end * DAY_SECONDS,
        }
    }

    #[test]
    fn warnings_start_30_days_ahead_or_in_the_last_quarter() {
        for (days, first_warning) in [(730, 700), (4, 3)] {
            let expiry = Expiry::of_chain(Path::new("f"), &[certificate("n", "ca", 0..days)]);
            let soon = first_warning * DAY_SECONDS;
            let end = days * DAY_SECONDS;
            let statuses = [-1, 0, soon, soon + 1, end, end + 1].map(|at| expiry.0[0].status(at));
            assert_eq!(statuses, [NotYetValid, Valid, Valid, ExpiresSoon, ExpiresSoon, Expired]);
        }
    }

    #[test]
    fn only_the_issuing_ca_counts_and_one_in_use_blocks_no_reload() {
        let path = Path::new("f");
        let now = 50 * DAY_SECONDS;
        let with = |roots: &[Certificate]| {
            let mut expiry = Expiry::of_chain(path, &[certificate("n", "ca", 0..100)]);
            expiry.add_ca(path, roots, now);
            expiry
        };
        let root = |name, days| certificate(name, name, days);
        let passes = |roots: &[_]| with(roots).check_replaces(&Expiry::default(), now).is_ok();
        assert!(passes(&[root("retired", 0..10), root("ca", 0..10), root("ca", 0..200)]));
        assert!(passes(&[root("ca", 0..200), root("ca", 60..300)]));
        assert!(!passes(&[root("other", 0..200), root("ca", 0..10)]));
        assert!(!passes(&[root("other", 0..10)]));
        let expired = with(&[root("ca", 0..10)]);
        assert!(expired.check_replaces(&expired, now).is_ok());
    }
}
