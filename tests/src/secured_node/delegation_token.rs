//! Creates a delegation token with raw requests, so that no JVM has to start.

use super::USER_PASSWORD;
use crate::raw::{Body, Connection};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const CREATE_DELEGATION_TOKEN: i16 = 38;

/// What a client sends as its user and its password.
#[derive(Debug)]
pub struct DelegationToken {
    pub id: String,
    /// In Base64.
    pub hmac: String,
}

impl DelegationToken {
    /// Logs in with PLAIN at the port of a SASL_PLAINTEXT listener, and creates a token of that user.
    pub fn create(port: u16, user: &str) -> DelegationToken {
        let mut client = Connection::open(port).expect("the listener is open");
        let mut ask = |api_key, body: Body| {
            let mut response = client.ask(api_key, 1, &body);
            assert_eq!(response.i16(), 0, "the error of API {api_key}");
            response
        };
        let login = format!("\0{user}\0{USER_PASSWORD}");
        ask(SASL_HANDSHAKE, Body::new().string("PLAIN"));
        ask(SASL_AUTHENTICATE, Body::new().bytes(login.as_bytes()));
        let (renewers, default_lifetime) = (0, -1);
        let request = Body::new().i32(renewers).i64(default_lifetime);
        let mut response = ask(CREATE_DELEGATION_TOKEN, request);
        response.string(); // type of the owner
        response.string(); // name of the owner
        response.i64(); // time of issue
        response.i64(); // time of expiry
        response.i64(); // end of the lifetime
        DelegationToken {
            id: response.string().expect("a token has an id"),
            hmac: base64(&response.bytes()),
        }
    }
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let byte = |at: usize| usize::from(group.get(at).copied().unwrap_or(0));
        let bits = (byte(0) << 16) | (byte(1) << 8) | byte(2);
        let digits = [18, 12, 6, 0].map(|shift| char::from(DIGITS[(bits >> shift) & 63]));
        text.extend(&digits[..=group.len()]);
        text.push_str(&"=".repeat(3 - group.len()));
    }
    text
}
