//! Unusual certificates and stores for one test, and OpenSSL as a client that sends whatever it is given.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use chiplog_tests::certificates::path;
use chiplog_tests::raw::{API_VERSIONS, Body};
use tempfile::TempDir;

use super::tls_client::frame;

/// `issue NAME SUBJECT ISSUER [OPTIONS]` writes NAME.key, NAME.crt with the chain, and NAME.pem with both.
/// `list ISSUER [REVOKED]` prints a revocation list.
const FUNCTIONS: &str = r#"
CA="-addext basicConstraints=CA:TRUE"
issue() {
    name=$1 subject=$2 issuer=$3; shift 3
    printf '[req]\ndistinguished_name=dn\nstring_mask=%s\n[dn]\n' "${STRINGS:-utf8only}" > req.cnf
    openssl req -x509 -config req.cnf -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$subject" \
        -CA $issuer.crt -CAkey $issuer.key -keyout $name.key -out $name.crt "$@"
    cat $issuer.crt >> $name.crt
    cat $name.key $name.crt > $name.pem
}
list() {
    : > index
    printf '[ca]\ndefault_ca=a\n[a]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' > list.cnf
    printf '[part]\nissuingDistributionPoint=critical,fullname:URI:file:/part\n' >> list.cnf
    ca="openssl ca -config list.cnf -cert $1.crt -keyfile $1.key"
    [ -z "$2" ] || $ca -revoke $2.crt >&2
    $ca -gencrl $OPTIONS
}
p12() {
    name=$1; shift
    openssl pkcs12 -export -name $name -in $name.pem -out $name.p12 -passout pass:changeit "$@"
}
import() {
    name=$1 store=$2; shift 2
    p12 $name
    keytool -J-XX:TieredStopAtLevel=1 -importkeystore -srckeystore $name.p12 -srcstorepass changeit \
        -srcalias $name -destkeystore $store -deststoretype ${store#*.} -storepass changeit "$@"
}
"#;

/// A directory that begins with copies of the shared certificates.
pub struct Pki(TempDir);

impl Pki {
    pub fn new(script: &str) -> Pki {
        let pki = Pki(TempDir::new().unwrap());
        pki.run(&format!(
            "cp '{}'/* .; cp ca.pem ca.crt; {script}",
            path(".")
        ));
        pki
    }

    pub fn run(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{FUNCTIONS}{script}")]);
        let output = shell.current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    /// Whether the node responds to a client with this certificate.
    pub fn accepts(&self, port: u16, name: &str) -> bool {
        self.run(&format!(
            "sed '1,/-----END/d' {name}.crt | grep . > issuers || cp ca.crt issuers"
        ));
        self.serves(
            port,
            &format!("-cert {name}.crt -key {name}.key -cert_chain issuers"),
        )
    }

    /// Whether the node responds to `openssl s_client` with these options.
    pub fn serves(&self, port: u16, options: &str) -> bool {
        let (input, mut request) = std::io::pipe().unwrap();
        request
            .write_all(&frame(API_VERSIONS, 0, &Body::new()))
            .unwrap();
        let mut client = Command::new("openssl")
            .args([
                "s_client",
                "-brief",
                "-connect",
                &format!("127.0.0.1:{port}"),
            ])
            .args(options.split_whitespace())
            .current_dir(&self.0)
            .stdin(input)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let response = client.stdout.as_mut().unwrap().read_exact(&mut [0; 8]);
        drop(request);
        let errors = client.wait_with_output().unwrap().stderr;
        println!("{options}: {}", String::from_utf8_lossy(&errors));
        response.is_ok()
    }
}
