//! The bounds of costs that are measured twice: on a small or young broker group, and later.
//!
//! A ratio suits a cost that a user pays in proportion, such as memory. A time of a few milliseconds
//! can double unnoticed, so it has a fixed bound. `docs/testing/scale.md` lists the reasons.

use crate::table::Table;

/// A broker group of three survives no further failure while a replica replays its log.
pub(crate) const RESTART: Bound = Bound::Millis(5000.0);

/// A third of the 3 s after which the official clients give up a send.
pub(crate) const PAUSE: Bound = Bound::Millis(1000.0);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Bound {
    /// The second measurement is at most this many times the first.
    Ratio(f64),
    /// The second measurement is at most this long.
    Millis(f64),
}

impl Bound {
    /// Adds a row with both measurements.
    pub(crate) fn check(self, table: &mut Table, label: String, first: f64, second: f64) {
        let ratio = second / first;
        let measured = format!("{second:.1} against {first:.1}: {ratio:.2}x");
        match self {
            Self::Ratio(most) => table.check(label, measured, format!("{most}x"), ratio <= most),
            Self::Millis(most) => {
                table.check(label, measured, format!("{most} ms"), second <= most);
            }
        }
    }
}
