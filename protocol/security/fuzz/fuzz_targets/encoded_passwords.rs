//! Encoded passwords of dynamic settings. The input is also encoded as a password, and decoded again.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::password_encoder::{self, PasswordEncoderParameters};
use security::secret::Secret;

/// Iterations that are allowed, but would take much of a fuzzer's time. The seeds have 1024.
const SLOW_ITERATIONS: std::ops::RangeInclusive<i64> = 1025..=10_000_000;

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let mut numbers = text
        .split([',', ':'])
        .flat_map(|it| it.trim().parse::<i64>());
    if numbers.any(|number| SLOW_ITERATIONS.contains(&number)) {
        return;
    }
    let secret = Secret("sécret".to_owned());
    if let Ok(password) = password_encoder::decode(&secret, &text) {
        assert!(password_encoder::is_encoded(&text));
        // Only GCM detects all damage.
        let has_cbc = text.to_ascii_uppercase().contains("AES/CBC");
        assert!(has_cbc || password.0 == "pass,wörd:𝄞");
    }
    let cipher = ["AES/CBC/PKCS5Padding", "AES/GCM/NoPadding"][input.len() % 2];
    let parameters = PasswordEncoderParameters::new(None, cipher, 128, 1).expect("they are valid");
    let password = Secret(text.into_owned());
    let encoded = parameters.encode(&secret, &password);
    assert_eq!(password_encoder::decode(&secret, &encoded), Ok(password));
});
