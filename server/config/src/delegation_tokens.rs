//! The settings `delegation.token.*`.

use std::sync::Arc;
use std::time::Duration;

use controller::delegation_tokens::DelegationTokenLifetimeConfig;
use security::delegation_token::DelegationTokenSigner;
use security::secret::Secret;

use super::ValidatedConfigValues;

/// The settings of a node that has delegation tokens.
#[derive(Clone, Debug)]
pub struct DelegationTokenSettings {
    /// Shared by all shards, since it keeps the credentials that it has derived.
    pub signer: Arc<DelegationTokenSigner>,
    pub lifetimes: DelegationTokenLifetimeConfig,
    pub expiry_check_interval: Duration,
}

impl DelegationTokenSettings {
    /// `None` without a secret key, or with an empty one.
    pub(super) fn of(values: &ValidatedConfigValues) -> Option<DelegationTokenSettings> {
        let names = ["delegation.token.secret.key", "delegation.token.master.key"];
        let name = names.into_iter().find(|name| values.is_given(name))?;
        Some(DelegationTokenSettings {
            signer: Arc::new(DelegationTokenSigner::new(&Secret(values.text(name)?))),
            lifetimes: DelegationTokenLifetimeConfig {
                total_ms_max: values.whole("delegation.token.max.lifetime.ms"),
                renewal_ms: values.whole("delegation.token.expiry.time.ms"),
            },
            expiry_check_interval: values.millis("delegation.token.expiry.check.interval.ms"),
        })
    }
}
