//! A cache of parsed SQL filter expressions, which consumers send with every receive call.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::filter::Expression;
use proto::v2::{FilterExpression, FilterType};
use proto::{Filter, InvalidFilter};

/// Cache capacity, the same as RocketMQ's. A consumer group has one expression per topic.
const CAPACITY: usize = 100;

/// An LRU cache of parsed SQL expressions.
#[derive(Debug, Default)]
pub struct FilterCache {
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    by_text: HashMap<Box<str>, CacheEntry>,
    uses: u64,
}

#[derive(Debug)]
struct CacheEntry {
    expression: Arc<Expression>,
    /// Sequence number of its last use.
    last: u64,
}

impl FilterCache {
    /// Parses the filter of a request.
    ///
    /// # Errors
    /// As [`Filter::from_expression`]. Invalid expressions are not cached.
    pub fn filter(&self, wire: Option<&FilterExpression>) -> Result<Filter, InvalidFilter> {
        match wire {
            Some(sql) if sql.r#type == i32::from(FilterType::Sql) => self.sql(&sql.expression),
            other => Filter::from_expression(other),
        }
    }

    fn sql(&self, text: &str) -> Result<Filter, InvalidFilter> {
        if let Some(known) = self.find(text) {
            return Ok(Filter::Sql(known));
        }
        // Parsed outside the lock: parsing is slow, and a concurrent duplicate is harmless.
        let expression: Arc<Expression> = Arc::new(text.parse()?);
        self.insert(text, &expression);
        Ok(Filter::Sql(expression))
    }

    fn find(&self, text: &str) -> Option<Arc<Expression>> {
        let mut entries = self.entries.lock();
        entries.uses += 1;
        let last = entries.uses;
        let found = entries.by_text.get_mut(text)?;
        found.last = last;
        Some(Arc::clone(&found.expression))
    }

    /// Inserts an expression, evicting the least recently used one if the cache is full.
    fn insert(&self, text: &str, expression: &Arc<Expression>) {
        let mut entries = self.entries.lock();
        if entries.by_text.len() >= CAPACITY {
            let oldest = entries.by_text.iter().min_by_key(|(_, used)| used.last);
            let oldest = oldest.map(|(text, _)| text.clone()).expect("it is full");
            entries.by_text.remove(&oldest);
        }
        let used = CacheEntry { expression: Arc::clone(expression), last: entries.uses };
        entries.by_text.insert(text.into(), used);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sql(text: &str) -> FilterExpression {
        FilterExpression { r#type: FilterType::Sql.into(), expression: text.into() }
    }

    fn compiled(cache: &FilterCache, text: &str) -> Arc<Expression> {
        match cache.filter(Some(&sql(text))).expect("an expression") {
            Filter::Sql(expression) => expression,
            Filter::Tags(_) => panic!("SQL was asked for"),
        }
    }

    #[test]
    fn an_expression_is_parsed_once_while_it_is_in_use() {
        let cache = FilterCache::default();
        let first = compiled(&cache, "a > 1");
        for n in 0..2 * CAPACITY {
            compiled(&cache, &format!("a > {n}"));
            assert!(Arc::ptr_eq(&first, &compiled(&cache, "a > 1")), "after {n}");
        }
        assert_eq!(cache.entries.lock().by_text.len(), CAPACITY);
        let early = compiled(&cache, "a > 2");
        assert!(Arc::ptr_eq(&early, &compiled(&cache, "a > 2")));
    }

    #[test]
    fn what_is_wrong_is_refused_every_time() {
        let cache = FilterCache::default();
        for _ in 0..2 {
            let refused = cache.filter(Some(&sql("a >")));
            assert!(matches!(refused, Err(InvalidFilter::Sql(_))), "{refused:?}");
        }
        assert!(cache.entries.lock().by_text.is_empty());
    }
}
