//! Certificates for tests, by OpenSSL and Java's `keytool`.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// The password of all stores and encrypted keys.
pub const PASSWORD: &str = "changeit";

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
        let parts = parts.map(|part| std::fs::read_to_string(self.path(part)).expect("it exists"));
        std::fs::write(self.path(&format!("{name}.pem")), parts.concat())
            .expect("it can be written");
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
