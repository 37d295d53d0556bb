//! The frames of a login. The first byte chooses a mechanism and whether a valid handshake comes first;
//! each frame after it has a size of one byte. No input knows a password, so none may be served.

#![no_main]

use std::sync::LazyLock;
use std::time::Instant;

use libfuzzer_sys::fuzz_target;
use protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use security::sasl::{
    JaasFile, SaslServer, SaslServerContext, SaslServerSession, SaslServerSettings, SaslSessionStep,
};

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

static SERVER: LazyLock<SaslServer> = LazyLock::new(|| {
    let lookup = |key: &str| match key {
        "sasl.enabled.mechanisms" => Some(MECHANISMS.join(",")),
        "listener.name.in.plain.sasl.jaas.config" => {
            Some("org.apache.kafka.common.security.plain.PlainLoginModule required;".to_owned())
        }
        _ => None,
    };
    let settings = SaslServerSettings::parse("IN", &lookup, &JaasFile::default());
    SaslServer::load(&settings.expect("they are valid")).expect("they name no file")
});

struct FuzzContext;

impl SaslServerContext for FuzzContext {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall_clock_ms(&self) -> i64 {
        0
    }

    fn api_versions(&self, _: &ApiVersionsRequest<'_>, _: i16) -> ApiVersionsResponse<'static> {
        ApiVersionsResponse::default()
    }
}

fuzz_target!(|input: &[u8]| {
    let [choice, rest @ ..] = input else { return };
    let mut rest = rest;
    let mut session = SaslServerSession::new(SERVER.clone());
    if let Some(name) = MECHANISMS.get(usize::from(choice >> 1) % 4) {
        let header = [0, 17, 0, choice & 1, 0, 0, 0, 0, 0, 0, 0, name.len() as u8];
        session.on_frame(&[&header[..], name.as_bytes()].concat(), &FuzzContext);
    }
    while let [size, after @ ..] = rest {
        let frame;
        (frame, rest) = after.split_at(after.len().min(usize::from(*size)));
        match session.on_frame(frame, &FuzzContext) {
            SaslSessionStep::LookUp(_) => drop(session.on_credential(None)),
            SaslSessionStep::Respond(_)
            | SaslSessionStep::Reject(..)
            | SaslSessionStep::Fail(..) => {}
            step => panic!("{step:?} without a password"),
        }
    }
});
