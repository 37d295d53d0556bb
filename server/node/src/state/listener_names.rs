//! The numbers of listeners, which connections use instead of names. A name keeps its number when
//! its listener is closed and opened again.

use std::sync::{Arc, RwLock};

use config::ServerConfig;

/// The names of all listeners that were ever open.
pub struct ListenerNames(RwLock<Vec<Arc<str>>>);

impl ListenerNames {
    /// The configured listeners, in their order.
    pub fn new(config: &ServerConfig) -> ListenerNames {
        let names = config.listeners.iter().map(|one| one.name.as_str().into());
        ListenerNames(RwLock::new(names.collect()))
    }

    pub fn name(&self, number: usize) -> Arc<str> {
        self.0.read().expect("lock poisoned")[number].clone()
    }

    /// All names, in the order of their numbers.
    pub fn all(&self) -> Vec<Arc<str>> {
        self.0.read().expect("lock poisoned").clone()
    }

    /// The number of the listener with this name, which is a new one for a new name.
    pub fn number(&self, name: &str) -> usize {
        let mut names = self.0.write().expect("lock poisoned");
        let known = names.iter().position(|known| **known == *name);
        known.unwrap_or_else(|| {
            names.push(name.into());
            names.len() - 1
        })
    }
}
