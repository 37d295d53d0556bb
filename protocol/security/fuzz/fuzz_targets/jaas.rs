//! JAAS texts, as a file and as the value of `sasl.jaas.config`. What was read is written and read again.
//! The settings are parsed but not loaded, so no file or URL of an input is opened.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::sasl::{JaasFile, SaslClientSettings, SaslServerSettings};
use text::jaas::{self, JaasLoginModuleEntry};

const OPTIONS: &str = "-Djava.security.auth.login.config=/jaas -Da=b";

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let sections = jaas::parse(&text).unwrap_or_default();
    let in_sections = sections.into_iter().flat_map(|section| section.modules);
    for module in in_sections.chain(jaas::parse_modules(&text).unwrap_or_default()) {
        let again = jaas::parse_modules(&written(&module)).expect("it is valid");
        assert!(again.len() == 1 && again[0].class == module.class);
        assert_eq!(again[0].options, module.options);
    }

    let _ = JaasFile::read(&text, |_| Ok(Vec::new()));
    let file = JaasFile::read(OPTIONS, |_| Ok(input.to_vec()));
    // An empty setting leaves the choice to the file.
    let setting = if text.contains("Kafka") { "" } else { &text };
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"] {
        let lookup = |key: &str| match key {
            "sasl.enabled.mechanisms" | "sasl.mechanism" => Some(mechanism.to_owned()),
            _ if key.ends_with("sasl.jaas.config") => Some(setting.to_owned()),
            _ => None,
        };
        let _ = SaslServerSettings::parse("IN", &lookup, &file);
        let _ = SaslClientSettings::parse(&lookup, &file);
    }
});

fn written(module: &JaasLoginModuleEntry) -> String {
    let quoted = |text: &str| {
        let escaped = text.replace('\\', r"\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', r"\n"))
    };
    let options = module.options.iter();
    let options = options.map(|(name, value)| format!(" {}={}", quoted(name), quoted(value)));
    let options: String = options.collect();
    format!("{} required{options};", quoted(&module.class))
}
