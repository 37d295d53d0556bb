//! The settings `ssl.*` from the variables and files with which Kafka's images set up TLS.

use std::path::Path;

use config::http::HTTP_LISTENER_KEY;

use super::settings::{BITNAMI_CONFIGS, ContainerNodeSettings, find_mounted};
use super::variables::{ContainerEnvironmentVariables, read_mounted_file};

const SECRETS: &str = "etc/kafka/secrets";

/// The variables of Apache's and Confluent's images that name a file in [`SECRETS`], with the setting that
/// gets its path.
const STORES: [(&str, &str); 2] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// The same with the setting that gets its content.
const PASSWORD_FILES: [(&str, &str); 3] = [
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        "ssl.truststore.password",
    ),
];

/// The variables of Bitnami's image.
const STORE_TYPE: &str = "KAFKA_TLS_TYPE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const TRUST_STORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";

/// Takes the variables of TLS.
pub fn apply(
    variables: &mut ContainerEnvironmentVariables,
    root: &Path,
    settings: &mut ContainerNodeSettings,
) -> Result<(), String> {
    let mut listeners = settings.listeners();
    listeners.extend(settings.controller_listeners());
    listeners.retain(|listener| listener.protocol.ends_with("SSL"));
    let http = settings.value(HTTP_LISTENER_KEY).unwrap_or_default();
    if listeners.is_empty() && !http.to_lowercase().starts_with("https:") {
        warn_of_unused(variables, settings);
        return Ok(());
    }
    for (name, key) in STORES {
        if let Some(file) = variables.take(name) {
            let path = root.join(SECRETS).join(file);
            settings.set(key, &path.display().to_string(), name);
        }
    }
    for (name, key) in PASSWORD_FILES {
        if let Some(file) = variables.take(name) {
            let password = read_mounted_file(&root.join(SECRETS).join(file), name)?;
            settings.set(key, &password, name);
        }
    }
    for listener in listeners {
        let name = format!("KAFKA_TLS_{}_CLIENT_AUTH", listener.name);
        if let Some(value) = variables.take(&name) {
            let listener = listener.name.to_lowercase();
            let key = format!("listener.name.{listener}.ssl.client.auth");
            settings.set_if_absent(&key, &value, &name);
        }
    }
    if let Some(value) = variables.take_or_read(CLIENT_AUTH)? {
        settings.set_if_absent("ssl.client.auth", &value, CLIENT_AUTH);
    }
    apply_bitnami_stores(variables, root, settings)
}

fn warn_of_unused(
    variables: &mut ContainerEnvironmentVariables,
    settings: &mut ContainerNodeSettings,
) {
    let of_files = STORES.iter().chain(&PASSWORD_FILES).map(|(name, _)| *name);
    let of_bitnami = [STORE_TYPE, CLIENT_AUTH, TRUST_STORE, PASSWORD];
    let names = of_files.chain(of_bitnami);
    let mut unused = Vec::from_iter(names.flat_map(|it| [it.to_owned(), format!("{it}_FILE")]));
    unused.retain(|name| variables.take(name).is_some());
    if !unused.is_empty() {
        settings.warnings.push(format!(
            "These variables have no effect, since no listener has TLS: {}.",
            unused.join(", ")
        ));
    }
}

/// Bitnami's image has fixed names for its stores.
fn apply_bitnami_stores(
    variables: &mut ContainerEnvironmentVariables,
    root: &Path,
    settings: &mut ContainerNodeSettings,
) -> Result<(), String> {
    let given_type = variables.take_or_read(STORE_TYPE)?;
    let password = variables.take_or_read(PASSWORD)?;
    let trust_store = variables.take(TRUST_STORE).map(|path| root.join(path));
    let (store_type, extension) = match given_type.as_deref().map(str::to_uppercase).as_deref() {
        None | Some("JKS") => ("JKS", "jks"),
        Some("PEM") => ("PEM", "pem"),
        Some(_) => return Err(format!("{STORE_TYPE} must be JKS or PEM")),
    };
    let find = |file: &str| find_mounted(root, BITNAMI_CONFIGS, &format!("certs/kafka.{file}"));
    let missing = |file: &str| {
        let directory = root.join(BITNAMI_CONFIGS[0]).join("certs");
        format!(
            "{STORE_TYPE} is {store_type}, but {} has no kafka.{file}",
            directory.display()
        )
    };
    let key_store_name = format!("keystore.{extension}");
    let key_store = find(&key_store_name);
    if key_store.is_none() && given_type.is_none() && password.is_none() && trust_store.is_none() {
        return Ok(());
    }
    let own_key_store = settings.value("ssl.keystore.location");
    if own_key_store
        .or(settings.value("ssl.keystore.key"))
        .is_none()
    {
        let key_store = key_store.ok_or_else(|| missing(&key_store_name))?;
        if store_type == "PEM" {
            let key = find("keystore.key").ok_or_else(|| missing("keystore.key"))?;
            let parts = [
                ("ssl.keystore.key", key),
                ("ssl.keystore.certificate.chain", key_store),
            ];
            for (setting, path) in parts {
                let origin = path.display().to_string();
                settings.set(setting, &read_mounted_file(&path, &origin)?, &origin);
            }
        } else {
            let path = key_store.display().to_string();
            settings.set("ssl.keystore.location", &path, STORE_TYPE);
        }
    }
    let trust_store = trust_store.or_else(|| find(&format!("truststore.{extension}")));
    if let Some(path) = trust_store.map(|path| path.display().to_string()) {
        settings.set_if_absent("ssl.truststore.location", &path, TRUST_STORE);
    }
    for store in ["ssl.keystore", "ssl.truststore"] {
        settings.set_if_absent(&format!("{store}.type"), store_type, STORE_TYPE);
        if let Some(password) = password.as_ref().filter(|_| store_type == "JKS") {
            settings.set_if_absent(&format!("{store}.password"), password, PASSWORD);
        }
    }
    if let Some(password) = &password {
        settings.set_if_absent("ssl.key.password", password, PASSWORD);
    }
    settings.set_if_absent(
        "ssl.client.auth",
        "required",
        "the default of Bitnami's image",
    );
    Ok(())
}
