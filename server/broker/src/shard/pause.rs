//! Holds back the new requests of a shard while partitions move to or from it. Requests that have begun go on.

use std::cell::Cell;

use ring::event::LocalNotify;

#[derive(Default)]
pub struct Pause {
    scope: Cell<Scope>,
    changed: LocalNotify,
}

/// What waits. Each includes the one before.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub enum Scope {
    #[default]
    Nothing,
    Produce,
    /// Also all other requests, and the fetches of this shard's followers.
    All,
}

impl Pause {
    pub fn set(&self, scope: Scope) {
        self.scope.set(scope);
        self.changed.notify();
    }

    /// Waits while the pause includes `scope`.
    pub async fn wait(&self, scope: Scope) {
        while self.scope.get() >= scope {
            self.changed.wait().await;
        }
    }
}
