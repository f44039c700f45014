//! Standbys: learners in a second region, to which the group can move.
//!
//! A planned switch is an ordinary change of the voters. A failover has no quorum to agree to it, so
//! it begins a new *history* in a new *epoch*: the terms jump to a higher multiple of a billion, and
//! replicas of different epochs do not take each other's entries or votes.
//!
//! When two histories meet, only the one in the lower epoch acts. It is superseded, or it resumes in
//! a still higher epoch. So the two can never stop each other.
//!
//! ```text
//!             planned switch
//!   Active ◀────────────────▶ Standby ◀──────── rejoin, with an empty disk ─┐
//!     ▲  ▲                       │ promote                                  │
//!     │  └── has the promoted ── Promoting ── has more than the promoted ─▶ Superseded
//!     │      membership                       log                           ▲
//!     └─── resume ──────────────────────────────── learns of a failover ────┘
//! ```
//!
//! | module | subject |
//! |---|---|
//! | `standing` | this node's standing, and the epochs whose requests it accepts |
//! | `reports`, `describe`, `exchange` | the reports that the replicas of both regions exchange |
//! | `loss`, `lost` | what a failover would lose, and what it has lost |
//! | `lineage`, `precedence` | the point where two histories diverge, and which of them prevails |
//! | `survey`, `promote` | the checks and the steps of a failover |
//! | `supersede` | a replica's reaction to another history |
//! | `switch` | a planned switch |
//! | `service`, `handle` | the RPCs on the Raft port, and the application's interface |

pub(crate) mod describe;
pub(crate) mod exchange;
pub(crate) mod handle;
mod lineage;
pub(crate) mod loss;
pub(crate) mod lost;
mod precedence;
mod promote;
pub(crate) mod reports;
pub(crate) mod service;
pub(crate) mod standing;
pub(crate) mod supersede;
mod survey;
mod switch;
