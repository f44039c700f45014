//! Divides a table's capacity among users, so that none can fill it.

use std::collections::HashMap;

/// A user may hold this many times what is left for the others: alone, nine tenths.
const HELD_PER_FREE: usize = 9;

#[derive(Debug)]
pub struct Shares {
    capacity: usize,
    used: usize,
    by_user: HashMap<String, usize>,
}

impl Shares {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, used: 0, by_user: HashMap::new() }
    }

    /// Changes the size of one entry. False, with nothing changed, if it may not grow so much.
    /// Without a user, only the capacity applies.
    #[must_use]
    pub fn resize(&mut self, user: Option<&str>, before: usize, after: usize) -> bool {
        let used = self.used - before + after;
        let held = user.map(|user| self.by_user.get(user).unwrap_or(&0) + after - before);
        let fits = self.capacity.checked_sub(used).is_some_and(|free| {
            // A user's first entry needs only room.
            held.is_none_or(|held| held == after || held <= free.saturating_mul(HELD_PER_FREE))
        });
        if after > before && !fits {
            return false;
        }
        self.used = used;
        match user.zip(held) {
            Some((user, 0)) => drop(self.by_user.remove(user)),
            Some((user, held)) => drop(self.by_user.insert(user.to_owned(), held)),
            None => {}
        }
        true
    }

    pub fn release(&mut self, user: Option<&str>, size: usize) {
        let _always = self.resize(user, size, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_leaves_room_for_the_next() {
        let mut shares = Shares::new(1000);
        let mut fill = |user| (0..2000).filter(|_| shares.resize(user, 0, 1)).count();
        assert_eq!(
            [fill(Some("a")), fill(Some("b")), fill(None), fill(Some("c"))],
            [900, 90, 10, 0]
        );
        shares.release(Some("a"), 900);
        assert!(shares.resize(Some("c"), 0, 500) && !shares.resize(Some("c"), 500, 901));
        assert!(!shares.by_user.contains_key("a"));
    }
}
