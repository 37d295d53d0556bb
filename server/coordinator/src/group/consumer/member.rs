//! One member of a consumer group.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Partition;
use crate::group::modern;

pub type Member = modern::Member<Subscription, Partition>;
pub type Current = modern::Current<Partition>;
pub type Held = modern::Held<Partition>;

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub interest: Arc<Interest>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set for a member of the classic protocol.
    pub classic: Option<Classic>,
}

/// The topics that a member wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interest {
    pub names: BTreeSet<String>,
    /// Empty for none.
    pub expression: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Classic {
    pub session_timeout_ms: i32,
    /// Names and metadata, in order of preference.
    pub protocols: Vec<(String, Vec<u8>)>,
}

impl Member {
    pub fn classic(&self) -> Option<&Classic> {
        self.subscription.as_ref()?.classic.as_ref()
    }

    pub fn interest(&self) -> Arc<Interest> {
        let subscription = self.subscription.as_ref();
        subscription.map_or_else(Arc::default, |it| it.interest.clone())
    }
}

impl Subscription {
    pub fn classic_protocols(&self) -> impl Iterator<Item = &String> {
        let protocols = self.classic.iter().flat_map(|it| &it.protocols);
        protocols.map(|(name, _)| name)
    }
}

impl Interest {
    pub fn expression(&self) -> Option<&String> {
        Some(&self.expression).filter(|it| !it.is_empty())
    }
}
