//! Certificates for tests, by OpenSSL and Java's `keytool`.
//!
//! Most tests use the files of `certificates/recipe.sh`, which are created once for each version of the
//! recipe and shared by all test programs. A test that changes such a file copies it first.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use tempfile::TempDir;

use crate::paths::target_directory;

const RECIPE: &str = include_str!("certificates/recipe.sh");

/// The password of all stores and encrypted keys.
pub const PASSWORD: &str = "changeit";

/// The absolute path of a shared file, such as `broker.p12`.
pub fn path(file: &str) -> String {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    let path = DIRECTORY.get_or_init(create_shared_files).join(file);
    assert!(path.exists(), "the recipe does not create {file}");
    path.display().to_string()
}

/// The content of a shared PEM file.
pub fn text(file: &str) -> String {
    fs::read_to_string(path(file)).expect("it is text")
}

/// The settings `ssl.keystore.*` of a broker or a Java client for a shared file.
pub fn key_store(file: &str) -> Vec<(String, String)> {
    store_settings("ssl.keystore", file)
}

/// The settings `ssl.truststore.*` of a broker or a Java client for a shared file.
pub fn trust_store(file: &str) -> Vec<(String, String)> {
    store_settings("ssl.truststore", file)
}

fn store_settings(prefix: &str, file: &str) -> Vec<(String, String)> {
    let kind = match file.rsplit('.').next() {
        Some("jks") => "JKS",
        Some("p12") => "PKCS12",
        _ => "PEM",
    };
    let mut settings = vec![
        (format!("{prefix}.type"), kind.to_owned()),
        (format!("{prefix}.location"), path(file)),
    ];
    if kind != "PEM" {
        settings.push((format!("{prefix}.password"), PASSWORD.to_owned()));
    }
    settings
}

/// Runs the recipe unless another test program has, and returns its directory.
fn create_shared_files() -> PathBuf {
    let parent = target_directory().join("test-certificates");
    fs::create_dir_all(&parent).expect("the target directory is writable");
    let lock = File::create(parent.join("lock")).expect("the target directory is writable");
    lock.lock().expect("files can be locked");
    let directory = parent.join(format!("{:08x}", crc32c::crc32c(RECIPE.as_bytes())));
    if !directory.exists() {
        let unfinished = TempDir::new_in(&parent).expect("the target directory is writable");
        let mut command = Command::new("sh");
        command.args(["-c", RECIPE]);
        run(command, unfinished.path());
        fs::rename(unfinished.keep(), &directory).expect("the target directory is writable");
    }
    directory
}

/// A certificate authority with the certificates that it gave, as files of a temporary directory.
#[derive(Debug)]
pub struct CertificateAuthority {
    directory: TempDir,
}

impl CertificateAuthority {
    /// Creates an authority.
    pub fn new() -> CertificateAuthority {
        let authority = CertificateAuthority {
            directory: TempDir::new().expect("a temporary directory can be made"),
        };
        authority.openssl("req -x509 -subj /CN=authority -keyout ca.key -out ca.pem");
        authority
    }

    /// A file of the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Gives `name` a certificate for this machine's address: `name.pem` has the key, the certificate and
    /// that of the authority.
    pub fn certify(&self, name: &str) {
        self.openssl(&format!(
            "req -x509 -CA ca.pem -CAkey ca.key -subj /CN={name} -addext subjectAltName=IP:127.0.0.1 \
             -addext basicConstraints=critical,CA:FALSE -keyout {name}.key -out {name}.crt"
        ));
        let parts = [&format!("{name}.key"), &format!("{name}.crt"), "ca.pem"];
        let parts = parts.map(|part| fs::read_to_string(self.path(part)).expect("it exists"));
        fs::write(self.path(&format!("{name}.pem")), parts.concat()).expect("it can be written");
    }

    /// Runs `openssl` in the directory. New keys are small, and not encrypted.
    pub fn openssl(&self, arguments: &str) {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace());
        if arguments.starts_with("req ") {
            command.args([
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
            ]);
        }
        run(command, self.directory.path());
    }

    /// Runs `keytool` in the directory with the password of all stores.
    pub fn keytool(&self, arguments: &str) {
        let mut command = Command::new("keytool");
        command.args(arguments.split_whitespace());
        command.args(["-noprompt", "-storepass", PASSWORD]);
        run(command, self.directory.path());
    }
}

impl Default for CertificateAuthority {
    fn default() -> Self {
        CertificateAuthority::new()
    }
}

fn run(mut command: Command, directory: &Path) {
    let output = command.current_dir(directory).output();
    let output = output.expect("openssl and keytool are installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{command:?}: {text}{errors}");
}
