//! Released names, kept as hidden aliases of their replacements.

#[cfg(feature = "suite")]
#[doc(hidden)]
pub mod judge {
    pub use crate::checker::{
        Anomaly, AnomalyGroup as Found, CHECKERS, CasResult as Answered, CheckContext as Case,
        FaultInterval as Band, Finding, Kind, Linearizable, Recovery, RegisterCall, RegisterOp,
        Results as Judgement, SendOutcome as Fate, Sends, Sent, Slice, Timeline,
        UniqueWriteOp as Unique, Validity, Violation as Wrong, check as judge,
        check_with as judge_with, linearizable, max_register as rising, recoveries, slice, zones,
    };
}

pub(crate) mod accounting {
    #[doc(hidden)]
    pub use crate::accounting::{Outcome as Fate, Position as Place};
}

pub(crate) mod client {
    #[doc(hidden)]
    pub use crate::client::{SharedState as Known, TransactionCheck as Question};
}

pub(crate) mod db {
    #[doc(hidden)]
    pub use crate::db::ClusterConfig as Layout;
}

#[cfg(feature = "suite")]
pub(crate) mod generator {
    #[doc(hidden)]
    pub use crate::generator::{
        Generator as Client, PopMember as Visitor, TransactionChecks as Questions,
        TransactionProducer as Teller,
    };
}

pub(crate) mod history {
    #[doc(hidden)]
    pub use crate::history::{MinCoverage as Wants, Response as Answer, Timestamped as Seen};
}

#[cfg(feature = "suite")]
pub(crate) mod nemesis {
    #[doc(hidden)]
    pub use crate::nemesis::{
        ActiveDelays as Holds, EffectCounters as Proofs, ScenarioQueries as Asks,
    };
}

#[cfg(feature = "suite")]
pub(crate) mod run {
    #[doc(hidden)]
    pub use crate::run::{
        ChildRun as Ended, Monitor as Watch, latest_results as judged, run_in_child as run_apart,
    };
}

#[cfg(feature = "suite")]
pub(crate) mod selftest {
    #[doc(hidden)]
    pub use crate::selftest::SeedResult as Tried;
}
