//! Standbys: learners in a second region, to which the group can move.
//!
//! A planned switch is an ordinary change of the voters. A failover has no quorum to agree to it, so
//! it begins a new *epoch*: the terms jump to the next multiple of a billion, and replicas of
//! different epochs do not take each other's entries or votes.
//!
//! ```text
//!             planned switch
//!   Active ◀────────────────▶ Standby ◀──────── rejoin, with an empty disk ─┐
//!     │  ▲                       │ promote                                  │
//!     │  └── has the promoted ── Promoting ── has more than the promoted ─▶ Superseded
//!     │      membership                       log                           ▲
//!     └──────────────── learns of a failover ───────────────────────────────┘
//! ```
//!
//! | module | subject |
//! |---|---|
//! | `standing` | where this node stands, and whose requests it takes |
//! | `reports`, `describe`, `exchange` | what the replicas of both regions tell each other |
//! | `loss` | what a failover would lose |
//! | `promote`, `supersede` | a failover, on the standbys and on those that it leaves behind |
//! | `switch` | a planned switch |
//! | `service`, `handle` | the RPCs on the Raft port, and the application's interface |

pub(crate) mod describe;
pub(crate) mod exchange;
pub(crate) mod handle;
pub(crate) mod loss;
mod promote;
pub(crate) mod reports;
pub(crate) mod service;
pub(crate) mod standing;
pub(crate) mod supersede;
mod switch;
