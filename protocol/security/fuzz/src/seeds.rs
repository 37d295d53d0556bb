//! Writes the initial corpus of the fuzz targets to `corpus/`, mostly from the tests' samples.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::{fs, io};

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use inputs::{pem, sample_certificates};

const HANDSHAKES: &str = include_str!("../../samples/tls/handshakes.txt");
const PATHS: &str = include_str!("../../samples/tls/paths.txt");
const NAMES: &str = include_str!("../../samples/tls/names.txt");
const RULES: &str = include_str!("../../samples/tls/rules.txt");
const KEYS: &str = include_str!("../../samples/oauth/keys.json");
const TOKENS: &str = include_str!("../../samples/oauth/tokens.txt");
const SHARED_KEY: &str = include_str!("../samples/shared_key.json");
const PASSWORDS: &str = include_str!("../../samples/encoded_passwords.txt");

/// An empty list with an empty issuer and signature.
const REVOCATION_LIST: &[u8] =
    b"\x30\x20\x30\x16\x30\x03\x06\x01\x2a\x30\0\x17\x0d200101000000Z\x30\x03\x06\x01\x2a\x03\x01\0";
const JKS_DIGEST_BYTES: usize = 20;
const PACKAGE: &str = "org.apache.kafka.common.security";

/// The seeds, each with its target.
#[derive(Default)]
struct Seeds(BTreeSet<(&'static str, Vec<u8>)>);

fn main() -> io::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut seeds = Seeds::default();
    seeds.add_stores(folder)?;
    seeds.add_certificates();
    seeds.add_records();
    seeds.add_settings();
    seeds.add_tokens();
    seeds.add_requests();
    seeds.add_responses();
    for (number, (target, bytes)) in seeds.0.iter().enumerate() {
        let corpus = folder.join("corpus").join(target);
        fs::create_dir_all(&corpus)?;
        fs::write(corpus.join(format!("seed-{number}")), bytes)?;
    }
    Ok(())
}

impl Seeds {
    fn add(&mut self, target: &'static str, bytes: impl Into<Vec<u8>>) {
        self.0.insert((target, bytes.into()));
    }

    fn add_stores(&mut self, folder: &Path) -> io::Result<()> {
        let stores = folder.join("../samples/key_stores");
        for name in ["old.jks", "key_password.jks", "three_keys.jks"] {
            let file = fs::read(stores.join(name))?;
            self.add("jks", &file[..file.len() - JKS_DIGEST_BYTES]);
        }
        self.add("pkcs12", fs::read(stores.join("unprotected.p12"))?);
        self.add("pkcs12", fs::read(stores.join("bouncy_castle.p12"))?);
        self.add("revocation_lists", REVOCATION_LIST);
        let disabled = "jdk.tls.disabledAlgorithms=TLS_*_SHA, EC keySize < 384 & usage TLSServer";
        self.add("jvm_options", disabled);
        for name in ["plain.pem", "odd.pem"] {
            self.add("pem", fs::read(stores.join(name))?);
        }
        let certificate = pem("CERTIFICATE", b"\x30\0");
        for label in ["RSA PRIVATE KEY", "EC PRIVATE KEY"] {
            self.add("pem", pem(label, b"\x30\0") + &certificate);
        }
        self.add("pem", utf16(&certificate));
        for file in fs::read_dir(folder.join("samples"))? {
            let path = file?.path();
            match path.extension().and_then(|it| it.to_str()) {
                Some("p12") => self.add("pkcs12", fs::read(path)?),
                Some("p8") => self.add("encrypted_keys", fs::read(path)?),
                _ => {}
            }
        }
        Ok(())
    }

    fn add_certificates(&mut self) {
        let all: HashMap<_, _> = sample_certificates().map(|it| (it.name, it.der)).collect();
        for line in HANDSHAKES.lines().chain(PATHS.lines()) {
            let columns: Vec<&str> = line.split('\t').collect();
            let names = columns[..2].iter().flat_map(|names| names.split(','));
            let chain = names.map(|name| &all[name][..]);
            self.add(
                "certificates",
                joined([columns[2].as_bytes()].into_iter().chain(chain)),
            );
        }
        for line in NAMES.lines() {
            let (der, _) = line.split_once('\t').expect("two columns");
            let der = HEXLOWER.decode(der.as_bytes()).expect("hexadecimal");
            let length_bytes = der[1].saturating_sub(0x80);
            self.add("subjects", &der[2 + usize::from(length_bytes)..]);
        }
        for line in RULES.lines() {
            let (given, _) = line.rsplit_once('\t').expect("three columns");
            self.add("mapping_rules", given);
        }
    }

    /// A part of `tls_records` begins with an action and a content type.
    fn add_records(&mut self) {
        let key_update = "\0\x16\x18\0\0\x01\x01";
        let (user_canceled, close_notify) = ("\0\x15\x01\x5a", "\0\x15\x01\0");
        let whole = [
            "\x04\x17data",
            key_update,
            "\x05\x17more",
            user_canceled,
            close_notify,
        ];
        for choice in 0..4 {
            self.add("tls_records", [vec![choice], joined(whole)].concat());
        }
        let split_ticket = ["\0\x16\x04\0\0\x02a", "\0\x16b", "\0\0a\x17\0"];
        self.add("tls_records", [vec![3], joined(split_ticket)].concat());
    }

    fn add_settings(&mut self) {
        for module in [
            r#"plain.PlainLoginModule required username=ann password="\101\n${a}" 'user_b'=ä;"#,
            "scram.ScramLoginModule optional /* a */ username=a password=b tokenauth=true; // c\n",
            "oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=ann \
             unsecuredLoginNumberClaim_a='1.5' unsecuredLoginListClaim_scope=',a,b' \
             unsecuredLoginExtension_a=b unsecuredLoginLifetimeSeconds='60' \
             unsecuredValidatorRequiredScope='a b' unsecuredValidatorAllowableClockSkewMs='1';",
        ] {
            let module = format!("{PACKAGE}.{module}");
            let file = format!("KafkaServer {{ {module} }};\nKafkaClient {{ {module} }};");
            self.add("jaas", module);
            self.add("jaas", file);
        }
        self.add(
            "jaas",
            "-Xmx1g -Djava.security.auth.login.config==file:///a",
        );
        for file in [
            "# a\r\n! b\nkey = one \\\n  two\nc:\\u00e4\\ud834\\udd1e\\t\nd\\ e ä\n",
            "ssl.key.password=\nhunter2\nssl.key.password-a\nx.sasl.jaas.config=ä\n",
            "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nabcd==\n-----END PRIVATE KEY-----\n",
        ] {
            self.add("properties", file);
            self.add("properties", utf16(file));
        }
        for encoded in PASSWORDS.lines() {
            self.add("encoded_passwords", encoded);
            self.add(
                "encoded_passwords",
                encoded.replace("iterations:1024", "iterations:1"),
            );
        }
    }

    fn add_tokens(&mut self) {
        for token in TOKENS.lines() {
            self.add("tokens", bearer(token));
            self.add("identity_provider", format!("{KEYS}\0{token}"));
        }
        for header in [
            r#"{"alg":"HS256","kid":"k"}"#,
            r#"{"alg":"none","crit":[]}"#,
        ] {
            let times = r#""iat":1000,"nbf":1e3,"exp":3000.5"#;
            let others = r#""sub":" ann","iss":"a","aud":["b","kafka"],"scope":"login""#;
            self.add("tokens", format!("{header}\n{{{times},{others}}}"));
        }
        let edwards = format!(r#""kty":"OKP","crv":"Ed25519","x":"{}""#, "A".repeat(43));
        let edwards = format!(r#"{{"keys":[{{{edwards},"use":"sig","key_ops":["verify"]}}]}}"#);
        for (keys, algorithm) in [(SHARED_KEY, "HS256"), (&edwards, "EdDSA")] {
            self.add(
                "identity_provider",
                format!("{keys}\0{}AAAA", unsigned(algorithm)),
            );
        }
        for input in [
            "HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\n{\"access_token\":\"a\"}",
            "HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n1;a\r\n{\r\n1\r\n}\r\n0\r\n\r\n",
            "HTTP/1.1 100\r\n\r\nHTTP/1.0 401 No\r\n\r\n{\"error\":\"a\",\"errorSummary\":\"b\"}",
            "HTTP/1.1 302 Found\r\nLocation: /b\r\n\r\n",
            "https://[::1]:1/a?b#c",
            "//b.test/c",
        ] {
            self.add("identity_provider", input);
        }
    }

    /// A part of `sasl_server` begins with the version of a handshake, 2 for a message, or 3 for a frame.
    fn add_requests(&mut self) {
        const API_VERSIONS: &str = "\x03\0\x12\0\x03\0\0\0\x01\0\0\0\x02a\x021\0";
        const METADATA: &str = "\x03\0\x03\0\0\0\0\0\x01\0\0\0\0\0\0";
        let (token, rejected) = (bearer(&unsigned("none")), bearer("a"));
        let scram = [
            "n,a=ann,n=ann,r=x,tokenauth=false",
            "c=biws,r=$NONCE,p=AAAA",
        ];
        let logins: [(&str, &[&str]); 5] = [
            ("PLAIN", &["ann\0ann\0secret"]),
            ("SCRAM-SHA-256", &scram),
            ("SCRAM-SHA-512", &["n,,n=a=2C=3D,r=x", scram[1]]),
            ("OAUTHBEARER", &[&token]),
            ("OAUTHBEARER", &[&rejected, "\x01"]),
        ];
        for (mechanism, messages) in logins {
            for (version, kind) in [('\0', '\x03'), ('\x01', '\x02')] {
                let mut login = vec![format!("{version}{mechanism}")];
                login.extend(messages.iter().map(|message| format!("{kind}{message}")));
                let (first, served) = ([API_VERSIONS.to_owned()], [METADATA.to_owned()]);
                let parts = [&first[..], &login, &served, &login, &served].concat();
                self.add("sasl_server", joined(parts));
            }
        }
    }

    /// A part of `sasl_client` begins with 0 for a body, or 1 for a message.
    fn add_responses(&mut self) {
        const API_VERSIONS: &str = "\0\0\0\0\0\0\x01\0\x24\0\0\0\x01";
        const HANDSHAKE: &str = "\0\0\0\0\0\0\x01\0\x05PLAIN";
        const REJECTION: &str = "\0\0\x3a\0\x02no\0\0\0\0\0\0\0\0\0\0\0\0";
        let logins: [(u8, &[&str]); 4] = [
            (0, &["\x01", HANDSHAKE, "\x01"]),
            (1, &["\x01r=$NONCEx,s=YQ==,i=4096", "\x01v=AAAA"]),
            (2, &["\x01"]),
            (2, &["\x01{}", REJECTION]),
        ];
        for (mechanism, messages) in logins {
            let parts = joined([API_VERSIONS, HANDSHAKE].iter().chain(messages));
            self.add("sasl_client", [vec![mechanism], parts].concat());
        }
    }
}

/// The inverse of [`inputs::parts`].
fn joined(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut input = Vec::new();
    for part in parts {
        let length = u16::try_from(part.as_ref().len()).expect("parts are small");
        input.extend(length.to_be_bytes());
        input.extend(part.as_ref());
    }
    input
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn bearer(token: &str) -> String {
    format!("n,a=ann,\x01auth=Bearer {token}\x01key=value\x01\x01")
}

/// A token of ann up to its signature.
fn unsigned(algorithm: &str) -> String {
    let header = format!(r#"{{"alg":"{algorithm}"}}"#);
    let parts = [&*header, r#"{"sub":"ann","exp":3000}"#];
    let [header, claims] = parts.map(|it| BASE64URL_NOPAD.encode(it.as_bytes()));
    format!("{header}.{claims}.")
}
