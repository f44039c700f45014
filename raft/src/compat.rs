//! Released names, kept as hidden aliases of their replacements.

use std::fmt::Display;

use crate::inspect::Part;
use crate::{Group, MaintenanceStats};

#[doc(hidden)]
pub use crate::{
    BackupContents as Contents, BackupOptions as Wish, BackupTarget as Reach,
    ChangeOutcome as Changed, DiskSpaceCheck as Room, MaintenanceStats as Upkeep,
    RestoreSummary as Restored, WaitingNode as Waiting,
};

impl<O: Send + 'static> Group<O> {
    #[doc(hidden)]
    pub fn upkeep(&self) -> MaintenanceStats {
        self.maintenance_stats()
    }
}

impl Part {
    #[doc(hidden)]
    #[must_use]
    pub fn wrong(self, problem: impl Display) -> Part {
        self.with_problem(problem)
    }
}
