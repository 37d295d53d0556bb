//! TLS, SASL, ACLs, quotas and the audit log, with real clients and with stores that keytool and OpenSSL write.

mod acls;
mod audit;
mod authorization;
mod certificates;
mod clients;
mod config_providers;
mod kerberos;
mod quotas;
mod sasl;
mod setting_origins;
mod tokens;
mod transport;
