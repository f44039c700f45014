//! Applies `ExpireTransactions`: deletes parked transactions.

use super::{TransactionApplier, commands::ExpireTransactions, keys};
use crate::machine::base::Outcome;

impl TransactionApplier<'_> {
    /// Deletes only parked transactions; producers can still resolve the others.
    pub(crate) fn expire_transactions(&mut self, c: &ExpireTransactions) -> Outcome {
        let mut count = 0;
        for number in &c.transactions {
            if self.transactions.get(*number).is_none_or(|half| !half.parked) {
                continue;
            }
            let half = self.transactions.take(*number).expect("looked at just now");
            keys::half::delete(&mut self.core.batch, *number);
            self.discard(*number, &half);
            count += 1;
        }
        Outcome::TransactionsExpired { count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, message};
    use crate::machine::apply::table::Command;
    use crate::machine::base::Rejection;
    use crate::machine::transactions::commands::{Orphan, ParkTransactions, Verdict};

    fn expire(script: &mut Script, transactions: Vec<u64>) -> Outcome {
        script.execute(Command::ExpireTransactions(ExpireTransactions { transactions }))
    }

    #[test]
    fn only_parked_transactions_expire() {
        let mut script = Script::with_queues(1);
        let number = script.appends_half(message("half"));
        let expired = |count| Outcome::TransactionsExpired { count };
        assert_eq!(expire(&mut script, vec![number, 7]), expired(0));
        let orphans = vec![Orphan { transaction: number, checks: 0 }];
        script.execute(Command::ParkTransactions(ParkTransactions { orphans }));
        assert_eq!(expire(&mut script, vec![number, number]), expired(1));
        let mut script = script.restarted();
        assert_eq!(script.state.retention_stats().segments, 0);
        let unknown = Outcome::Rejected(Rejection::TransactionNotFound);
        assert_eq!(script.ends(number, Verdict::Commit), unknown);
    }
}
