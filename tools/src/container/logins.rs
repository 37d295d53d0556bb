//! The users of SASL listeners and the logins at ZooKeeper and at KRaft controllers, from the variables of
//! Bitnami's image. Unlike there, no user exists by default.

use std::path::{Path, PathBuf};

use text::jvm_options::JvmOptions;

use super::settings::{BITNAMI_CONFIGS, ContainerNodeSettings, find_mounted};
use super::variables::ContainerEnvironmentVariables;

const CLIENT_USERS: &str = "KAFKA_CLIENT_USERS";
const CLIENT_PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const BROKER_USER: &str = "KAFKA_INTER_BROKER_USER";
const BROKER_PASSWORD: &str = "KAFKA_INTER_BROKER_PASSWORD";
const CONTROLLER_USER: &str = "KAFKA_CONTROLLER_USER";
const CONTROLLER_PASSWORD: &str = "KAFKA_CONTROLLER_PASSWORD";
const ZOOKEEPER_USER: &str = "KAFKA_ZOOKEEPER_USER";
const ZOOKEEPER_PASSWORD: &str = "KAFKA_ZOOKEEPER_PASSWORD";
const ZOOKEEPER_PROTOCOL: &str = "KAFKA_ZOOKEEPER_PROTOCOL";
/// The variables that [`ContainerJaasSource::ZooKeeperLogin`] replaces.
pub const ZOOKEEPER_VARIABLES: [&str; 2] = [ZOOKEEPER_USER, ZOOKEEPER_PASSWORD];

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// Where the node's JAAS file comes from.
pub enum ContainerJaasSource {
    /// `kafka_jaas.conf` in a directory of Bitnami's image.
    MountedFile(PathBuf),
    /// The text of a file that has only the section `Client`.
    ZooKeeperLogin(String),
}

struct ContainerSaslUser {
    name: String,
    password: String,
}

/// Takes the variables of users and passwords.
pub fn apply(
    variables: &mut ContainerEnvironmentVariables,
    root: &Path,
    jvm_options: &JvmOptions,
    settings: &mut ContainerNodeSettings,
) -> Result<(), String> {
    let clients = take_clients(variables)?;
    let broker = take_user(variables, BROKER_USER, BROKER_PASSWORD)?;
    let zookeeper = take_user(variables, ZOOKEEPER_USER, ZOOKEEPER_PASSWORD)?;
    let mounted = find_mounted(root, BITNAMI_CONFIGS, "kafka_jaas.conf");
    if jvm_options.jaas_file().is_none() {
        settings.jaas = mounted.clone().map(ContainerJaasSource::MountedFile);
    }
    let has_file = jvm_options.jaas_file().is_some() || settings.jaas.is_some();
    let protocol = variables.take_or_read(ZOOKEEPER_PROTOCOL)?;
    match (protocol.as_deref(), zookeeper) {
        (None | Some("SASL"), Some(user)) if !has_file => {
            let text = format!("Client {{ {DIGEST_MODULE} required{}; }};", user.login());
            settings.jaas = Some(ContainerJaasSource::ZooKeeperLogin(text));
        }
        (None | Some("SASL" | "PLAINTEXT"), Some(_)) => settings.warnings.push(format!(
            "{ZOOKEEPER_USER} has no effect with a JAAS file, or with {ZOOKEEPER_PROTOCOL}=PLAINTEXT."
        )),
        (Some("SASL"), None) if !has_file => {
            return Err(format!("{ZOOKEEPER_PROTOCOL}=SASL needs {ZOOKEEPER_USER}"));
        }
        (None | Some("SASL" | "PLAINTEXT"), None) => {}
        (Some(_), _) => {
            return Err(format!(
                "{ZOOKEEPER_PROTOCOL} must be PLAINTEXT or SASL. For TLS, give the settings \
                 zookeeper.ssl.* as KAFKA_CFG_ZOOKEEPER_SSL_*"
            ));
        }
    }
    if mounted.is_none() {
        add_controller_login(variables, settings)?;
    }
    if clients.is_empty() && broker.is_none() {
        return Ok(());
    }
    add_users(&clients, broker.as_ref(), mounted.as_deref(), settings)
}

/// Gives a node of a KRaft cluster its login, if a controller listener has SASL. A controller also accepts that user
/// there, and no client. Other nodes ignore the variables.
fn add_controller_login(
    variables: &mut ContainerEnvironmentVariables,
    settings: &mut ContainerNodeSettings,
) -> Result<(), String> {
    let mut listeners = settings.controller_listeners();
    listeners.retain(|listener| listener.protocol.starts_with("SASL"));
    if listeners.is_empty() {
        return Ok(());
    }
    let Some(user) = take_user(variables, CONTROLLER_USER, CONTROLLER_PASSWORD)? else {
        return Ok(());
    };
    let mechanism = settings.value("sasl.mechanism.controller.protocol");
    let (module, mechanism) = match mechanism.unwrap_or_default() {
        name @ "PLAIN" => (PLAIN_MODULE, name),
        name if name.starts_with("SCRAM-") => (SCRAM_MODULE, name),
        _ => {
            return Err(format!(
                "{CONTROLLER_USER} needs PLAIN or SCRAM in KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL"
            ));
        }
    };
    let (mechanism, is_controller) = (mechanism.to_owned(), settings.has_controller_role());
    let accepted = (is_controller && module == PLAIN_MODULE).then(|| user.plain_option());
    let entry = format!(
        "{module} required{}{};",
        user.login(),
        accepted.unwrap_or_default()
    );
    for listener in listeners {
        let prefix = format!("listener.name.{}", listener.name.to_lowercase());
        let key = format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase());
        settings.set_if_absent(&key, &entry, CONTROLLER_USER);
        if is_controller {
            settings.set_if_absent(
                &format!("{prefix}.{MECHANISMS}"),
                &mechanism,
                CONTROLLER_USER,
            );
        }
    }
    Ok(())
}

/// Gives each SASL listener a JAAS entry for PLAIN, and the cluster its first SCRAM credentials. A
/// `mounted` JAAS file takes the place of the entries.
fn add_users(
    clients: &[ContainerSaslUser],
    broker: Option<&ContainerSaslUser>,
    mounted: Option<&Path>,
    settings: &mut ContainerNodeSettings,
) -> Result<(), String> {
    let mut listeners = settings.listeners();
    listeners.retain(|listener| listener.protocol.starts_with("SASL"));
    if listeners.is_empty() {
        settings.warnings.push(format!(
            "{CLIENT_USERS} and {BROKER_USER} have no effect, since no listener has SASL."
        ));
        return Ok(());
    }
    settings.set_if_absent(
        MECHANISMS,
        "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        CLIENT_USERS,
    );
    let between_brokers = settings.value("inter.broker.listener.name");
    let between_brokers = between_brokers.or(settings.value("security.inter.broker.protocol"));
    let between_brokers = between_brokers.unwrap_or_default().to_uppercase();
    for listener in listeners {
        let broker = broker.filter(|_| listener.name == between_brokers);
        let users = || clients.iter().chain(broker);
        let login = broker.map(ContainerSaslUser::login).unwrap_or_default();
        let prefix = format!("listener.name.{}", listener.name.to_lowercase());
        let mechanisms = settings.value(&format!("{prefix}.{MECHANISMS}"));
        let mechanisms = mechanisms.or(settings.value(MECHANISMS));
        let mechanisms = mechanisms.unwrap_or_default().to_owned();
        for mechanism in mechanisms.split(',').map(str::trim) {
            let entry = if mechanism == "PLAIN" {
                let accepted: String = users().map(ContainerSaslUser::plain_option).collect();
                format!("{PLAIN_MODULE} required{login}{accepted};")
            } else if mechanism.starts_with("SCRAM-") {
                for user in users() {
                    let credential = user.scram_credential(mechanism)?;
                    if !settings.scram_credentials.contains(&credential) {
                        settings.scram_credentials.push(credential);
                    }
                }
                format!("{SCRAM_MODULE} required{login};")
            } else {
                continue;
            };
            if mounted.is_none() {
                let key = format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase());
                settings.set_if_absent(&key, &entry, CLIENT_USERS);
            }
        }
    }
    Ok(())
}

fn take_clients(
    variables: &mut ContainerEnvironmentVariables,
) -> Result<Vec<ContainerSaslUser>, String> {
    let mut list = |name: &str| -> Result<Vec<String>, String> {
        let text = variables.take_or_read(name)?.unwrap_or_default();
        let items = text.split(|it: char| it == ',' || it == ';' || it.is_ascii_whitespace());
        Ok(items
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect())
    };
    let (names, passwords) = (list(CLIENT_USERS)?, list(CLIENT_PASSWORDS)?);
    if names.len() != passwords.len() {
        return Err(format!(
            "{CLIENT_USERS} has {} entries and {CLIENT_PASSWORDS} {}. Commas, semicolons and blanks \
             separate them",
            names.len(),
            passwords.len()
        ));
    }
    let users = names.into_iter().zip(passwords);
    Ok(users
        .map(|(name, password)| ContainerSaslUser { name, password })
        .collect())
}

fn take_user(
    variables: &mut ContainerEnvironmentVariables,
    user: &str,
    password: &str,
) -> Result<Option<ContainerSaslUser>, String> {
    match (
        variables.take_or_read(user)?,
        variables.take_or_read(password)?,
    ) {
        (Some(name), Some(password)) => Ok(Some(ContainerSaslUser { name, password })),
        (None, None) => Ok(None),
        _ => Err(format!("{user} and {password} must be set together")),
    }
}

impl ContainerSaslUser {
    /// The options of a JAAS entry that logs in as this user.
    fn login(&self) -> String {
        let (name, password) = (quoted(&self.name), quoted(&self.password));
        format!(" username={name} password={password}")
    }

    /// The option of a JAAS entry that accepts this user.
    fn plain_option(&self) -> String {
        let option = quoted(&format!("user_{}", self.name));
        format!(" {option}={}", quoted(&self.password))
    }

    fn scram_credential(&self, mechanism: &str) -> Result<String, String> {
        let Self { name, password } = self;
        if name.contains(',') || password.contains(',') {
            return Err(format!(
                "with SCRAM, {BROKER_USER} and {BROKER_PASSWORD} cannot have a comma"
            ));
        }
        Ok(format!(
            "{mechanism}=[name=\"{name}\",password=\"{password}\"]"
        ))
    }
}

/// A text of a JAAS entry.
fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', "\\n"))
}
