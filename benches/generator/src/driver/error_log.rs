//! Counts the errors that the clients of a run overcome, and keeps the first one that ends it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, OnceLock};

use crate::BenchError;
use crate::results::BenchErrorCount;

/// Further messages are counted together.
const MESSAGES_MAX: usize = 100;

#[derive(Default)]
pub struct BenchErrorLog {
    counts: Mutex<BenchErrorCounts>,
    failure: OnceLock<String>,
}

#[derive(Default)]
struct BenchErrorCounts {
    by_message: BTreeMap<String, u64>,
    last: Option<String>,
    cause: Option<BenchError>,
}

impl BenchErrorLog {
    pub fn count(&self, error: impl Display) {
        let mut message = error.to_string();
        let mut counts = self.lock();
        counts.last = Some(message.clone());
        if counts.by_message.len() >= MESSAGES_MAX && !counts.by_message.contains_key(&message) {
            message = "other errors".to_owned();
        }
        *counts.by_message.entry(message).or_default() += 1;
    }

    /// Ends the run, unless an earlier error has done so.
    pub fn fail(&self, error: impl Display) {
        self.failure.get_or_init(|| error.to_string());
    }

    /// Like `fail`, and keeps the error for `check`.
    pub fn fail_with(&self, error: BenchError) {
        let mut counts = self.lock();
        if self.failure.set(error.to_string()).is_ok() {
            counts.cause = Some(error);
        }
    }

    /// Returns the error that has ended the run.
    pub fn check(&self) -> Result<(), BenchError> {
        let Some(text) = self.failure() else {
            return Ok(());
        };
        let cause = self.lock().cause.take();
        Err(cause.unwrap_or_else(|| BenchError::Unusable(text.clone())))
    }

    /// Ends the run because of a timeout, whose cause is usually the last error.
    pub fn fail_after_timeout(&self, what: impl Display) {
        match &self.lock().last {
            Some(last) => self.fail(format_args!("{what}; the last error: {last}")),
            None => self.fail(what),
        }
    }

    /// Forgets the counted errors. Those of new topics and coordinators are expected before the load begins.
    pub fn clear(&self) {
        *self.lock() = BenchErrorCounts::default();
    }

    pub fn failure(&self) -> Option<&String> {
        self.failure.get()
    }

    pub fn last(&self) -> Option<String> {
        self.lock().last.clone()
    }

    pub fn total(&self) -> u64 {
        self.lock().by_message.values().sum()
    }

    /// The most frequent first.
    pub fn counts(&self) -> Vec<BenchErrorCount> {
        let counts = self.lock().by_message.clone().into_iter();
        let counts = counts.map(|(message, count)| BenchErrorCount { message, count });
        let mut counts: Vec<_> = counts.collect();
        counts.sort_by_key(|it| std::cmp::Reverse(it.count));
        counts
    }

    fn lock(&self) -> MutexGuard<'_, BenchErrorCounts> {
        self.counts.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_limited_and_all_errors_are_counted() {
        let log = BenchErrorLog::default();
        (0..300).for_each(|number| log.count(number));
        assert_eq!((log.counts().len(), log.total()), (MESSAGES_MAX + 1, 300));
        log.fail_after_timeout("late");
        log.fail("second");
        assert_eq!(log.failure().unwrap(), "late; the last error: 299");
    }
}
