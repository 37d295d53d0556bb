//! JAAS texts, as a file and as the value of `sasl.jaas.config`.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::sasl::{JaasFile, SaslClientSettings, SaslServerSettings};

fuzz_target!(|input: &[u8]| {
    let options = "-Djava.security.auth.login.config=/jaas -Da=b";
    let file = JaasFile::read(options, |_| Ok(input.to_vec()));
    let lookup = |key: &str| match key {
        "sasl.enabled.mechanisms" | "sasl.mechanism" => Some("PLAIN".to_owned()),
        "sasl.jaas.config" => Some(String::from_utf8_lossy(input).into_owned()),
        _ => None,
    };
    let _ = SaslServerSettings::parse("IN", &lookup, &file);
    let _ = SaslClientSettings::parse(&lookup, &file);
});
