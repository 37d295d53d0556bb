//! Options of a JVM, which are also the content of each file that they name.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::jvm::Jvm;
use security::tls::{JvmPolicy, TlsPeerRole};

fuzz_target!(|input: &str| {
    let options = format!("-Djava.security.properties=file {input}");
    let jvm = Jvm::read(&|_| Some(options.clone()), &|_| Ok(input.into()));
    if let Ok(policy) = jvm.and_then(|jvm| JvmPolicy::of(&jvm, TlsPeerRole::Client, "TLS")) {
        assert!(!policy.groups().is_ok_and(|groups| groups.is_empty()));
    }
});
