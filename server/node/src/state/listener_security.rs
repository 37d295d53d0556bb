//! The loaded certificates and logins of the open listeners. A connection takes them when it begins, and
//! keeps them if they are replaced.
//!
//! Loading reads files and derives keys: it runs before the shards do, or on a helper thread.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, RwLock};

use config::kraft::KraftBrokerSettings;
use config::listener_security::ListenerSecuritySettings;
use config::listeners::SecurityProtocol;
use config::{ConfigError, ServerConfig};
use security::sasl::{SaslMechanismAndCredentials, SharedSaslListenerMechanisms};
use security::tls::{TlsClientContext, TlsServerContext};

/// What the connections of one listener need.
#[derive(Clone)]
pub struct ListenerSecurity {
    pub name: String,
    pub settings: ListenerSecuritySettings,
    pub tls: Option<TlsServerContext>,
    pub sasl: Option<SharedSaslListenerMechanisms>,
    /// For connections to this listener of other brokers.
    pub tls_client: Option<TlsClientContext>,
    pub sasl_client: Option<SaslMechanismAndCredentials>,
}

impl ListenerSecurity {
    /// Loads the listener `name` of `config`. Blocks.
    pub fn load(config: &ServerConfig, name: &str) -> Result<ListenerSecurity, ConfigError> {
        let settings = &config.listener_security[name];
        let mut loaded = ListenerSecurity::without_stores(name, settings);
        loaded.load_stores()?;
        if let Some(tls) = loaded.tls.as_ref().filter(|_| settings.is_between_brokers) {
            let checked = tls.check_inter_broker(tls);
            checked.map_err(|error| rejected(name, error))?;
        }
        let sasl = settings
            .sasl
            .as_ref()
            .map(SharedSaslListenerMechanisms::load)
            .transpose();
        loaded.sasl = sasl.map_err(|error| rejected(name, error))?;
        let client = settings
            .sasl_client
            .as_ref()
            .map(SaslMechanismAndCredentials::load);
        loaded.sasl_client = client.transpose().map_err(|error| rejected(name, error))?;
        Ok(loaded)
    }

    /// Loads what connections to KRaft controllers need. No listener of this node has these settings. Blocks.
    pub fn load_for_controllers(kraft: &KraftBrokerSettings) -> Result<Self, ConfigError> {
        let (name, settings) = (&kraft.controller_listener, &kraft.controller_security);
        let mut loaded = Self::without_stores(name, settings).with_client_stores(settings)?;
        for warning in loaded.tls_client.iter().flat_map(|it| it.warnings()) {
            tracing::warn!(listener = name, "{warning}");
        }
        let login = settings.sasl_client.as_ref();
        let login = login.map(SaslMechanismAndCredentials::load).transpose();
        loaded.sasl_client = login.map_err(|error| rejected(name, error))?;
        Ok(loaded)
    }

    /// The same login for KRaft controllers, with the stores of `settings`. A key store whose settings are
    /// unchanged must remain valid. Blocks.
    pub fn with_client_stores(
        &self,
        settings: &ListenerSecuritySettings,
    ) -> Result<Self, ConfigError> {
        let tls = settings
            .tls
            .as_ref()
            .map(TlsClientContext::load)
            .transpose();
        let tls_client = tls.map_err(|error| rejected(&self.name, error))?;
        if let (Some(old), Some(new)) = (&self.tls_client, &tls_client) {
            let checked = old.check_changed_files(new);
            checked.map_err(|error| rejected(&self.name, error))?;
        }
        Ok(ListenerSecurity {
            settings: settings.clone(),
            tls_client,
            ..self.clone()
        })
    }

    /// Loads the stores of `settings`, and checks that they may replace the present ones. Blocks.
    pub fn with_stores(&self, settings: &ListenerSecuritySettings) -> Result<Self, ConfigError> {
        let mut next = ListenerSecurity {
            settings: settings.clone(),
            ..self.clone()
        };
        next.load_stores()?;
        if let (Some(old), Some(new)) = (&self.tls, &next.tls) {
            let mut checked = old.check_replacement(new);
            if settings.is_between_brokers {
                checked = checked.and_then(|()| old.check_inter_broker(new));
            }
            checked.map_err(|error| rejected(&self.name, error))?;
        }
        Ok(next)
    }

    /// Like [`Self::with_stores`], for a reload without a request: a key store whose settings are
    /// unchanged must remain valid. Blocks.
    pub fn with_changed_files(
        &self,
        settings: &ListenerSecuritySettings,
    ) -> Result<Self, ConfigError> {
        let next = self.with_stores(settings)?;
        if let (Some(old), Some(new)) = (&self.tls, &next.tls)
            && old.settings().key_store == new.settings().key_store
        {
            let checked = old.check_successor_dates(new);
            checked.map_err(|error| rejected(&self.name, error))?;
        }
        Ok(next)
    }

    /// Checks that a voter with the stores of `next` and one with these still accept each other. Blocks.
    pub fn check_among_voters(&self, next: &Self) -> Result<(), ConfigError> {
        let checked = match (
            self.tls.as_ref().zip(next.tls.as_ref()),
            self.tls_client.as_ref().zip(next.tls_client.as_ref()),
        ) {
            (Some((old, new)), _) => old.check_among_voters(new),
            (None, Some((old, new))) => old.check_among_voters(new),
            (None, None) => Ok(()),
        };
        checked.map_err(|error| rejected(&self.name, error))
    }

    /// Warnings about the stores.
    pub fn store_warnings(&self) -> &[String] {
        self.tls.as_ref().map_or(&[], TlsServerContext::warnings)
    }

    fn without_stores(name: &str, settings: &ListenerSecuritySettings) -> ListenerSecurity {
        ListenerSecurity {
            name: name.to_owned(),
            settings: settings.clone(),
            tls: None,
            sasl: None,
            tls_client: None,
            sasl_client: None,
        }
    }

    fn load_stores(&mut self) -> Result<(), ConfigError> {
        let Some(settings) = &self.settings.tls else {
            return Ok(());
        };
        let tls = TlsServerContext::load(settings).map_err(|error| rejected(&self.name, error))?;
        if self.settings.is_between_brokers {
            self.tls_client = Some(tls.client().map_err(|error| rejected(&self.name, error))?);
        }
        self.tls = Some(tls);
        Ok(())
    }
}

fn rejected(listener: &str, reason: impl Display) -> ConfigError {
    ConfigError::ListenerSecurity {
        listener: listener.to_owned(),
        reason: reason.to_string(),
    }
}

/// The listeners by name. One that is missing here serves no connection.
pub struct ListenerSecurityRegistry(RwLock<BTreeMap<String, Arc<ListenerSecurity>>>);

impl ListenerSecurityRegistry {
    /// Has the PLAINTEXT listeners, for which nothing has to be loaded.
    pub fn new(config: &ServerConfig) -> ListenerSecurityRegistry {
        let all = config.listener_security.iter();
        let plain = all.filter(|(_, it)| it.protocol == SecurityProtocol::Plaintext);
        let plain = plain.map(|(name, settings)| {
            let security = ListenerSecurity::without_stores(name, settings);
            (name.clone(), Arc::new(security))
        });
        ListenerSecurityRegistry(RwLock::new(plain.collect()))
    }

    /// Replaces all listeners.
    pub fn set_all(&self, loaded: Vec<ListenerSecurity>) {
        self.0.write().expect("lock poisoned").clear();
        loaded.into_iter().for_each(|one| self.insert(one));
    }

    /// Adds a listener that is about to be opened, and logs its warnings.
    pub fn insert(&self, loaded: ListenerSecurity) {
        let of_sasl = loaded.settings.sasl.iter().flat_map(|it| &it.warnings);
        for warning in loaded.store_warnings().iter().chain(of_sasl) {
            tracing::warn!(listener = loaded.name, "{warning}");
        }
        let mut all = self.0.write().expect("lock poisoned");
        all.insert(loaded.name.clone(), Arc::new(loaded));
    }

    /// Replaces `old`, unless its listener was closed meanwhile. Returns whether it was replaced.
    pub fn replace(&self, old: &Arc<ListenerSecurity>, new: Arc<ListenerSecurity>) -> bool {
        let mut all = self.0.write().expect("lock poisoned");
        let present = all.get_mut(&old.name).filter(|it| Arc::ptr_eq(it, old));
        present.map(|present| *present = new).is_some()
    }

    pub fn remove(&self, name: &str) {
        self.0.write().expect("lock poisoned").remove(name);
    }

    /// The open listeners, sorted by name.
    pub fn all(&self) -> Vec<Arc<ListenerSecurity>> {
        self.0
            .read()
            .expect("lock poisoned")
            .values()
            .cloned()
            .collect()
    }

    pub fn of(&self, name: &str) -> Option<Arc<ListenerSecurity>> {
        self.0.read().expect("lock poisoned").get(name).cloned()
    }
}
