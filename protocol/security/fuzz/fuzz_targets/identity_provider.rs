//! The URLs, HTTP responses and key sets of identity providers. A token may follow a key set, after a zero
//! byte.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| security::oauth::parse_provider_input(input));
