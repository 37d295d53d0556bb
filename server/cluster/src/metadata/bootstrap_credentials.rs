//! The SCRAM credentials of `chiplog serve --add-scram`, without which no user could log in to create
//! others. The option has the form of `kafka-storage format --add-scram` (KIP-900).
//!
//! Invariant: they are stored only while the cluster has no SCRAM credential, so an option that stays
//! in a service's command line does not bring back a deleted user or an old password.

use std::collections::BTreeMap;

use controller::scram::{self, SaltedPassword, StoredScramCredential};
use controller::{MetadataImage, MetadataRecord};
use protocol::base64;
use protocol::scram_formatter::ScramMechanism;
use security::sasl::random_salt;

const FORM: &str = "the form is SCRAM-SHA-256=[name=NAME,password=PASSWORD]";
const KEYS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];

/// The credentials that a cluster begins with.
#[derive(Clone, Default)]
pub struct BootstrapScramCredentials(Vec<(ScramMechanism, StoredScramCredential)>);

impl BootstrapScramCredentials {
    /// Parses the values of the option, and hashes their passwords. The error shows no value.
    pub fn parse(options: &[String]) -> Result<BootstrapScramCredentials, String> {
        let credentials: Result<_, String> = options.iter().map(|it| credential(it)).collect();
        let credentials = credentials.map_err(|cause| format!("--add-scram: {cause}"))?;
        Ok(BootstrapScramCredentials(credentials))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The records to store in a cluster with this metadata.
    pub fn records(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        if image.scram_credentials().next().is_some() {
            return Vec::new();
        }
        let records = self.0.iter().map(|(_, record)| (**record).clone());
        records.map(MetadataRecord::UserScramCredential).collect()
    }

    /// Logs what became of each credential, given the metadata after the records were stored.
    pub fn report(&self, image: &MetadataImage) {
        for (mechanism, given) in &self.0 {
            let (user, stored) = (
                &*given.name,
                image.scram_credential(&given.name, *mechanism),
            );
            let mechanism = mechanism.name();
            match stored {
                Some(stored) if *stored == **given => {
                    tracing::info!(user, mechanism, "--add-scram: the credential is stored");
                }
                Some(_) => tracing::info!(
                    user,
                    mechanism,
                    "--add-scram is no longer needed: the user keeps the stored password"
                ),
                None => tracing::warn!(
                    user,
                    mechanism,
                    "--add-scram has no effect, since the cluster has other SCRAM credentials: add \
                     the user with `chiplog configs`"
                ),
            }
        }
    }
}

fn credential(option: &str) -> Result<(ScramMechanism, StoredScramCredential), String> {
    let (mechanism, list) = option.trim().split_once('=').ok_or(FORM)?;
    let list = list.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let values = values(list.ok_or(FORM)?)?;
    let mechanism = ScramMechanism::from_name(mechanism);
    let mechanism = mechanism.ok_or("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512")?;
    let name = values.get("name").ok_or("name is missing")?;
    let bytes = |key: &str| {
        let decode = |text: &&str| base64::decode(text).ok_or(format!("{key} is not Base64"));
        values.get(key).map(decode).transpose()
    };
    let (min, max) = (scram::ITERATIONS_MIN, scram::ITERATIONS_MAX);
    let iterations = values.get("iterations").map(|text| text.parse().ok());
    let iterations = iterations.unwrap_or(Some(min));
    let iterations = iterations.filter(|number| (min..=max).contains(number));
    let iterations = iterations.ok_or(format!("iterations must be from {min} to {max}"))?;
    let given_salt = bytes("salt")?;
    let salt = given_salt.clone().unwrap_or_else(random_salt);
    let salted_password = match (values.get("password"), bytes("saltedpassword")?) {
        (Some(password), _) => {
            mechanism.salted_password(password.as_bytes(), &salt, iterations.unsigned_abs())
        }
        (None, Some(_)) if given_salt.is_none() => return Err("saltedpassword needs salt".into()),
        (None, Some(salted)) => salted,
        (None, None) => return Err("password or saltedpassword is missing".into()),
    };
    let password = SaltedPassword {
        iterations,
        salt: &salt,
        salted_password: &salted_password,
    };
    let record = scram::credential(name, mechanism as i8, &password);
    let record = record.map_err(|_| "the credential is not acceptable")?;
    Ok((mechanism, record))
}

/// Parses `KEY=VALUE,...`. A value may be in quotes, but as in Kafka it cannot have a comma.
fn values(list: &str) -> Result<BTreeMap<&str, &str>, String> {
    let mut values = BTreeMap::new();
    for part in list.split_terminator(',') {
        let key = part.split_once('=').map_or("", |(key, _)| key);
        if let Some(key) = KEYS.iter().find(|it| **it != key && **it == key.trim()) {
            return Err(format!("remove the blank before or after {key}"));
        }
        let known = part.split_once('=').filter(|(key, _)| KEYS.contains(key));
        let (key, value) = known.ok_or_else(|| {
            let keys = KEYS.join(", ");
            format!("the keys are {keys}, and a value cannot have a comma")
        })?;
        let unquoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        match unquoted.unwrap_or(value) {
            "" => return Err(format!("{key} is empty")),
            value => values.insert(key, value),
        };
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_salted_passwords_give_the_same_credential() {
        // The example of RFC 7677, section 3.
        let salt = "salt=W22ZaJ0SNY7soEsUEjb6gQ==";
        let salted = "saltedpassword=\"xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=\"";
        let first = credential(&format!("SCRAM-SHA-256=[name=a,{salt},password=pencil]"));
        let second = credential(&format!(" SCRAM-SHA-256=[{salted},name=\"a\",{salt}] "));
        assert_eq!(first, second);
        let (_, record) = first.unwrap();
        assert_eq!((&*record.name, record.iterations), ("a", 4096));
    }

    #[test]
    fn errors_name_the_cause_and_no_value() {
        for (option, expected) in [
            ("secret", "the form is"),
            ("SCRAM-SHA-256=name=a,password=secret", "the form is"),
            ("PLAIN=[name=a,password=secret]", "the mechanism must be"),
            ("SCRAM-SHA-512=[password=secret]", "name is missing"),
            (
                "SCRAM-SHA-512=[name=a, password=secret]",
                "remove the blank",
            ),
            ("SCRAM-SHA-512=[name=a]", "password or saltedpassword"),
            ("SCRAM-SHA-512=[name=a,password=\"\"]", "password is empty"),
            ("SCRAM-SHA-512=[name=a,password=a,secret=]", "the keys are"),
            ("SCRAM-SHA-512=[name=a,saltedpassword=secret]", "needs salt"),
            ("SCRAM-SHA-512=[name=a,salt=secret!]", "salt is not Base64"),
            ("SCRAM-SHA-512=[name=a,iterations=4095]", "from 4096 to"),
            ("SCRAM-SHA-512=[name=a,iterations=16385]", "to 16384"),
        ] {
            let error = credential(option).unwrap_err();
            assert!(error.contains(expected), "{option}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
