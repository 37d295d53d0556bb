//! Finds a principal's keys as Java does, and logs in with them. The library gets a copy with only those, under the principal's name.

use std::path::PathBuf;

use sha2::{Digest, Sha256};

use super::config::Config;
use super::config_syntax::words;
use super::krb5::{self, Key};
use super::settings::{KeyTab, file_name, uses_native_library};
use super::{KerberosError, rejected_keys};
use crate::jvm::Jvm;

/// The keys of one principal, in the order of their key tab.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    /// With its realm.
    pub principal: String,
    pub all: Vec<Key>,
}

impl Keys {
    /// Reads the first possible key tab that has the principal, in capital or small letters. Blocks.
    pub fn read(key_tab: &KeyTab, config: &Config) -> Result<Keys, KerberosError> {
        let principal = krb5::full_name(&key_tab.principal)?;
        let mut causes = Vec::new();
        for name in possible_names(key_tab, config) {
            match krb5::read_key_tab(name.as_deref()) {
                Ok(mut all) => {
                    all.retain(|key| key.principal.eq_ignore_ascii_case(&principal));
                    if !all.is_empty() {
                        return Ok(Keys { principal, all });
                    }
                    let name = name.as_deref().unwrap_or("the library's key tab");
                    causes.push(format!("{name} has no key of {principal}"));
                }
                Err(error) => causes.push(error.to_string()),
            }
        }
        causes.dedup();
        Err(KerberosError::new(causes.join("; ")))
    }

    /// A number that changes with the keys, and is too short to reveal them.
    pub fn digest(&self) -> u32 {
        let mut hash = Sha256::new();
        for key in &self.all {
            hash.update(&key.bytes);
        }
        let hash = hash.finalize();
        u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
    }

    /// Logs in at the KDC, and replaces the content of `cache`. Blocks.
    pub fn log_in(mut self, config: &Config, cache: &str) -> Result<(), KerberosError> {
        // To MIT's KDC a name in other letters is another principal.
        if self.all.iter().any(|key| key.principal == self.principal) {
            self.all.retain(|key| key.principal == self.principal);
        }
        let wanted = config.types.of_first_ticket.iter().map(|it| i32::from(*it));
        let own = Vec::from_iter(
            wanted.filter(|it| self.all.iter().any(|key| key.encryption_type == *it)),
        );
        let log_in = |copy: &str| match krb5::log_in(&self.principal, copy, &[], cache) {
            // Active Directory chooses the strongest type that is asked for. Java asks only for those of its keys.
            Err(error) if error.is_of_missing_key() && !own.is_empty() => {
                krb5::log_in(&self.principal, copy, &own, cache)
            }
            result => result,
        };
        rejected_keys::offer(&self, || {
            krb5::with_key_tab(&self.principal, &self.all, log_in)
        })
    }
}

/// Java's key tabs and then the library's, whose default is `None`. A JVM that uses the library has those first.
fn possible_names(key_tab: &KeyTab, config: &Config) -> Vec<Option<String>> {
    let of_java = match (
        &key_tab.path,
        config.profile.default_of("default_keytab_name"),
    ) {
        (Some(path), _) => vec![path.clone()],
        (None, Some(list)) => Vec::from_iter(words(list).map(|it| file_name(it).to_owned())),
        (None, None) => Vec::from_iter(in_home("krb5.keytab")),
    };
    // The library would take what is before a colon as a type.
    let of_java = of_java.iter().map(|path| Some(format!("FILE:{path}")));
    let of_client = std::env::var("KRB5_CLIENT_KTNAME").ok().map(Some);
    let of_library = [None].into_iter().chain(of_client);
    match (uses_native_library(), &key_tab.path) {
        (true, _) => of_library.chain(of_java).collect(),
        (false, None) => of_java.chain(of_library).collect(),
        (false, Some(_)) => of_java.collect(),
    }
}

fn in_home(file: &str) -> Option<String> {
    let given = Jvm::of_process().ok()?.given("user.home");
    let home = given.map(|it| PathBuf::from(&it.value));
    Some(
        home.or_else(std::env::home_dir)?
            .join(file)
            .display()
            .to_string(),
    )
}
