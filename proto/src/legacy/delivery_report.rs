//! `Answer.delivery_id`, which 0.1.5 has in `call`.

use crate::session::Answer;

/// Marks the other bits of `call` as a delivery id.
const DELIVERY_REPORT: u64 = 1 << 63;

impl Answer {
    /// Reports that a push consumer has read all `passed` messages of a response.
    pub fn of_delivery(id: u64, passed: u32) -> Self {
        Self { call: id | DELIVERY_REPORT, passed, read: true, delivery_id: Some(id) }
    }

    /// The delivery id, if this is the report of [`Self::of_delivery`].
    pub fn reported_delivery(&self) -> Option<u64> {
        let in_call = (self.call & DELIVERY_REPORT != 0).then_some(self.call & !DELIVERY_REPORT);
        self.delivery_id.or(in_call)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_is_reported_and_read_in_both_forms() {
        let report = Answer::of_delivery(7, 2);
        assert_eq!(report.call, 0x8000_0000_0000_0007);

        assert_eq!(Answer { delivery_id: None, ..report }.reported_delivery(), Some(7));
        assert_eq!(Answer { call: 0, ..report }.reported_delivery(), Some(7));
        assert_eq!(Answer { call: 7, delivery_id: None, ..report }.reported_delivery(), None);
    }
}
