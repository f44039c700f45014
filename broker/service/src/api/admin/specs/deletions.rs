//! Missed deletions on the wire.

use proto::Timestamp;
use proto::admin::{self, LimitedKind};

use crate::machine::{DeletionSubject, MissedDeletion, RecordDeletion};
use crate::replica::Error;

/// The command that only records a deletion, which happened at the log time `time` or later.
pub fn record_command(
    wire: &admin::MissedDeletion,
    time: Timestamp,
) -> Result<RecordDeletion, Error> {
    let subject = match wire.kind() {
        LimitedKind::Topic => DeletionSubject::Topic(wire.name.parse()?),
        LimitedKind::Group => DeletionSubject::Group(wire.name.parse()?),
        LimitedKind::Client | LimitedKind::Unspecified => {
            let why = "must be a topic or a consumer group";
            return Err(Error::BadSetting { field: "kind", why });
        }
    };

    let deletion = MissedDeletion { version: wire.version, time };
    Ok(RecordDeletion { subject, deletion, catches_up: false })
}

pub(super) fn to_wire(
    subject: &DeletionSubject,
    deletion: MissedDeletion,
) -> admin::MissedDeletion {
    let (kind, name) = match subject {
        DeletionSubject::Topic(topic) => (LimitedKind::Topic, topic.to_string()),
        DeletionSubject::Group(group) => (LimitedKind::Group, group.to_string()),
    };

    let mut wire = admin::MissedDeletion::default();
    wire.kind = kind.into();
    wire.name = name;
    wire.version = deletion.version;
    wire.time_ms = deletion.time.0;
    wire
}
