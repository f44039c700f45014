//! Released names that were replaced.

use crate::{Bug, CommitLog, Config, Disk, Done, Error, Extent, Identity, Recovered};
#[doc(hidden)]
pub use crate::{
    InvalidConfig as Invalid, ManualWriter as Hand, RepairCopy as Mending, SegmentLinks as Checked,
    SyncStats as Syncs, TornTail as Cut, VerifiedCopy as Mended, repair_closed as mend_closed,
};

#[doc(hidden)]
impl Bug {
    #[must_use]
    pub fn is_sown(self) -> bool {
        self.is_injected()
    }

    pub fn sow(self) {
        self.inject();
    }

    pub fn weed() {
        Self::clear();
    }
}

#[doc(hidden)]
impl CommitLog {
    pub fn open_by_hand(
        config: Config,
        disk: impl Disk + 'static,
        identity: Identity,
    ) -> Result<(Self, Hand, Recovered), Error> {
        Self::open_manual(config, disk, identity)
    }

    pub fn mending(&self, extent: Extent) -> Result<Mending, Error> {
        self.begin_repair(extent)
    }

    pub fn mend(&self, copy: Mended, done: Done) -> Result<(), Error> {
        self.repair(copy, done)
    }
}
