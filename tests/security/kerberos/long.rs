//! Installations that others have published, each with Kafka 4.4 and with chiplog. They have the settings of their
//! source, with the addresses and paths of the test.

use chiplog_tests::kerberos::REALM;

use super::like_java::{with_accounts, with_keys_of};
use super::site::{MODULE, Site};
use super::*;

mod published {
    tests_of_sites! { Both:
        ambari
        arenadata
        clickhouse
        confluent_ansible
        confluent_manual
        dcos
        kafka_exporter
        kafka_system_tests
        quarkus
        sarama
        security_playbook
        vector
    }
}

const WITHOUT_DNS: &str = "dns_lookup_realm = false\n dns_lookup_kdc = false";
const LOGGING: &str =
    "[logging]\n default = FILE:/var/log/krb5libs.log\n kdc = FILE:/var/log/krb5kdc.log";

impl Site {
    /// Replaces `krb5.conf`. `KDC` in `of_realm` is the KDC's port.
    fn with_file(mut self, defaults: &str, of_realm: &str, sections: &str) -> Site {
        let (realm, address) = (self.kdc.realm(), self.kdc.address());
        let of_realm = of_realm.replace("KDC", address.split_once(':').unwrap().1);
        self.krb5_conf = format!(
            "[libdefaults]\n default_realm = {realm}\n {defaults}\n\n[realms]\n {realm} = {{\n  {of_realm}\n }}\n\n{}\n",
            sections.replace("REALM", realm)
        );
        self
    }

    fn with_cache(mut self, options: &str) -> Site {
        self.client = format!("{MODULE} useTicketCache=true {options};");
        self.variables
            .push(("KRB5CCNAME", self.kdc.ticket_cache(ALICE)));
        self
    }
}

fn in_all_lists(types: &str) -> String {
    format!(
        "default_tkt_enctypes = {types}\n default_tgs_enctypes = {types}\n permitted_enctypes = {types}"
    )
}

/// Apache Ambari's templates `krb5_conf.j2` and `kafka_jaas.conf.j2`, with two KDCs of which the first is down.
fn ambari() -> Site {
    let defaults = format!(
        "renew_lifetime = 7d\n forwardable = true\n ticket_lifetime = 24h\n {WITHOUT_DNS}\n \
         default_ccache_name = /tmp/krb5cc_%{{uid}}\n #default_tgs_enctypes = aes"
    );
    let kdcs = "master_kdc = kdc1\n  admin_server = kdc1\n  kdc = kdc1\n  kdc = kdc2:KDC";
    let site = Site::new()
        .on("kafka1.example.test")
        .with_file(&defaults, kdcs, LOGGING);
    let mut site = site.with_cache("renewTicket=true serviceName=\"kafka\"");
    site.server = site
        .server
        .replace(';', " useTicketCache=false serviceName=\"kafka\";");
    site.settings.clear();
    site
}

/// The KDC of the manual of Arenadata Streaming, "Kerberos SASL".
fn arenadata() -> Site {
    let types = "supported_enctypes = aes256-cts:normal aes128-cts:normal des3-hmac-sha1:normal \
                 arcfour-hmac:normal camellia256-cts:normal camellia128-cts:normal";
    Site::of(Kdc::start_with("ADS-KAFKA.LOCAL", types)).with_file("", "kdc = kdc:KDC", "")
}

/// The broker's `krb.conf` in ClickHouse's `test_storage_kerberized_kafka`.
fn clickhouse() -> Site {
    let defaults = format!(
        "{WITHOUT_DNS}\n ticket_lifetime = 15s\n renew_lifetime = 15s\n forwardable = true\n rdns = false"
    );
    let sections = format!("[domain_realm]\n .REALM = REALM\n REALM = REALM\n{LOGGING}");
    let mut site =
        Site::new()
            .on("kerberized_kafka1")
            .with_file(&defaults, "kdc = kdc:KDC", &sections);
    site.kdc.add("kafkauser/instance");
    (site.client, site.user) = (site.kdc.login("kafkauser/instance"), Some("kafkauser"));
    site
}

/// The defaults of the role `kerberos` in Confluent's `cp-ansible`, at a KDC with accounts.
fn confluent_ansible() -> Site {
    let defaults = format!(
        "{WITHOUT_DNS}\n ticket_lifetime = 24h\n forwardable = true\n udp_preference_limit = 1\n {}\n \
         canonicalize = true\n allow_weak_crypto = false",
        in_all_lists("aes256-cts-hmac-sha1-96 aes128-cts-hmac-sha1-96 arc-four-hmac rc4-hmac")
    );
    let realm = "kdc = kdc:KDC\n  admin_server = kdc:749\n  default_domain = example.test";
    let domains = "[domain_realm]\n .example.test = REALM\n  example.test = REALM";
    with_accounts(with_keys_of("aes256-sha2 aes256-cts")).with_file(&defaults, realm, domains)
}

/// Confluent's manual, "Configuring GSSAPI": a full host name, and Java's debug output.
fn confluent_manual() -> Site {
    let mut site = Site::new()
        .on("kafka1.example.test")
        .with_file("", "kdc = kdc:KDC", "");
    site.options = "-Dsun.security.krb5.debug=true".to_owned();
    site
}

/// `krb5.conf.mustache` of the Kafka framework in `dcos-commons`, pull request 1769.
fn dcos() -> Site {
    let types = "des3-cbc-sha1-kd aes128-cts-hmac-sha1-96 aes256-cts-hmac-sha1-96 rc4-hmac";
    let defaults = format!(
        "udp_preference_limit = 1\n default_tkt_enctypes = {types}\n supported_enctypes = {types}"
    );
    Site::of(Kdc::start_with("LOCAL", "")).with_file(
        &defaults,
        "kdc = kdc:KDC",
        "[domain_realm]\n .kafka.dcos = LOCAL",
    )
}

/// Report 371 of `kafka_exporter`: only RC4, and a key with another version than the KDC's. Java 17 needs `allow_weak_crypto`.
fn kafka_exporter() -> Site {
    let site = with_keys_of("aes256-cts rc4-hmac");
    site.kdc.admin(&format!("modprinc -kvno 3 {ALICE}"));
    let defaults = format!("allow_weak_crypto = true\n {}", in_all_lists("rc4-hmac"));
    site.with_file(&defaults, "kdc = kdc:KDC", "")
}

/// Apache Kafka's `minikdc-krb5.conf` and the `jaas.conf` of its system tests: one key tab for all, and two mechanisms.
fn kafka_system_tests() -> Site {
    let mut site = Site::new().with_file("udp_preference_limit = 1", "kdc = kdc:KDC", "");
    let common = site.kdc.key_tab(BROKER);
    site.kdc.change_key(ALICE, &common);
    let options = " debug=false doNotPrompt=true;";
    site.client = site
        .client
        .replace(&site.kdc.key_tab(ALICE), &common)
        .replace(';', options);
    site.server = site.server.replace(';', options)
        + "org.apache.kafka.common.security.plain.PlainLoginModule required user_client=\"secret\";";
    site.settings
        .push(("sasl.enabled.mechanisms", "GSSAPI,PLAIN".to_owned()));
    site
}

/// The client of report 19380 of Quarkus, whose key tab is a URL.
fn quarkus() -> Site {
    let mut site = Site::new();
    site.client = site.client.replace(
        "keyTab=\"",
        "doNotPrompt=true useTicketCache=false debug=true keyTab=\"file:",
    );
    site
}

/// Report 1429 of Sarama: only DES, and two KDCs. Java 17 needs `allow_weak_crypto`.
fn sarama() -> Site {
    let defaults = format!(
        "{WITHOUT_DNS}\n ticket_lifetime = 24h\n renew_lifetime = 7d\n forwardable = true\n rdns = false\n \
         master_key_type = des3-hmac-sha1\n allow_weak_crypto = true\n {}",
        in_all_lists("des3-hmac-sha1 des-cbc-crc des-cbc-md5")
    );
    let realm = "kdc = kdc1:KDC\n  kdc = kdc2:KDC\n  supported_enctypes = des3-hmac-sha1:normal des-cbc-crc:normal";
    let sections = "[appdefaults]\n pam= {\n  debug = false\n  ticket_lifetime = 36000\n }";
    with_keys_of("des3-hmac-sha1").with_file(&defaults, realm, sections)
}

/// `kerberos-multi-sasl` in `kafka-security-playbook`: entries in the settings, beside SCRAM.
fn security_playbook() -> Site {
    let defaults = "ticket_lifetime = 24h\n renew_lifetime = 7d\n forwardable = true\n rdns = false\n \
                    dns_lookup_kdc   = no\n dns_lookup_realm = no";
    let domains = "[domain_realm]\n\texample.test = REALM\n\t.example.test = REALM";
    let site = Site::new()
        .on("kafka1.example.test")
        .with_file(defaults, "kdc = kdc:KDC", domains);
    let mut site = site.with_cache("serviceName=kafka");
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"kafka\" password=\"kafka\";";
    site.settings.extend([
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512,GSSAPI".to_owned()),
        (
            "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config",
            scram.to_owned(),
        ),
        (
            "listener.name.sasl_plaintext.gssapi.sasl.jaas.config",
            std::mem::take(&mut site.server),
        ),
    ]);
    site
}

/// Report 19512 of Vector: the user is in another realm, which the broker's realm does not trust.
fn vector() -> Site {
    let defaults = "dns_lookup_realm = true\n dns_lookup_kdc = true\n ticket_lifetime = 24h\n forwardable = false\n \
                    allow_weak_crypto = true\n renew_lifetime = 7d\n kdc_timeout = 3000\n max_retries = 2\n clockskew = 120";
    let site = Site::new().with_file(defaults, "kdc = kdc:KDC", LOGGING);
    let mut site = site.with_user_in(&["OTHER.TEST"], "");
    site.other_kdcs[0].admin(&format!("delprinc krbtgt/{REALM}"));
    site.user = None;
    site.refusal = format!("krbtgt/{REALM}@OTHER.TEST not found in Kerberos database");
    site
}
