//! Messages of OAUTHBEARER, tokens, and the responses of identity providers.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| security::oauth::parse_all(input));
