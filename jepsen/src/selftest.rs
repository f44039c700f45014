//! The self-test, which shows that the suite can fail.
//!
//! Bugs are injected into the product one at a time. Each must be reported as the expected anomaly
//! by its designated run, and that run must pass without the bug. Positive controls are settings
//! documented as unsafe, which must be detected as such.

mod place;
mod run;
mod simulated;
mod summary;
mod table;

pub use place::Place;
pub use run::run;
pub use simulated::Found;
pub use summary::{Outcome, Report, SeedResult};
pub use table::{CASES, Case, FAST, SIMULATED, Setup, Simulated};
