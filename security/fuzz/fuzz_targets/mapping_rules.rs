//! `ssl.principal.mapping.rules`, a tab, and a subject.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::tls::SslPrincipalMapper;

fuzz_target!(|input: &[u8]| {
    let input = String::from_utf8_lossy(input);
    let (rules, subject) = input.split_once('\t').unwrap_or((&input, "CN=a"));
    if let Ok(mapper) = SslPrincipalMapper::parse(rules) {
        let _ = mapper.name(subject);
    }
});
