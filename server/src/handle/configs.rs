//! APIs for configurations, quotas and credentials.

pub(crate) mod alter_configs;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod client_quotas;
pub(crate) mod describe_configs;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod list_client_metrics_resources;
mod listener_stores;
