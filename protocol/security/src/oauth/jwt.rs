//! JSON Web Tokens in their compact form (RFC 7519): header, claims and signature. Nothing here is
//! verified. Errors never contain a token.

use serde_json::{Map, Value};

/// The longest token. Those with hundreds of groups have about 10 KiB.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

pub type JsonObject = Map<String, Value>;

/// Header, claims and signature of a token, decoded but not verified.
pub struct Jwt<'a> {
    pub header: JsonObject,
    claims: JsonObject,
    /// Header and claims as they were received.
    pub signed: &'a str,
    pub signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub fn parse(token: &'a str) -> Result<Jwt<'a>, String> {
        const INVALID: &str = "the token is not a JSON Web Token";
        if token.len() > TOKEN_BYTES_MAX {
            return Err(format!("the token has more than {TOKEN_BYTES_MAX} bytes"));
        }
        let object = |part| serde_json::from_slice::<JsonObject>(&decode_base64(part)?).ok();
        let (signed, signature) = token.rsplit_once('.').ok_or(INVALID)?;
        let (header, claims) = signed.split_once('.').ok_or(INVALID)?;
        Ok(Jwt {
            header: object(header).ok_or(INVALID)?,
            claims: object(claims).ok_or(INVALID)?,
            signed,
            signature: decode_base64(signature).ok_or(INVALID)?,
        })
    }

    /// A text of the header.
    pub fn header_text(&self, name: &str) -> Option<&str> {
        self.header.get(name)?.as_str()
    }

    /// A claim that is a text, if the token has it.
    pub fn text(&self, name: &str) -> Result<Option<&str>, String> {
        self.typed(name, "a text", Value::as_str)
    }

    /// A claim that is a text or a list of texts, if the token has it.
    pub fn texts(&self, name: &str) -> Result<Option<Vec<&str>>, String> {
        self.typed(name, "a text or a list of texts", |value| match value {
            Value::Array(values) => values.iter().map(Value::as_str).collect(),
            value => value.as_str().map(|text| vec![text]),
        })
    }

    /// A claim in seconds since 1970, as milliseconds, if the token has it.
    pub fn time_ms(&self, name: &str) -> Result<Option<i64>, String> {
        self.typed(name, "a time", |value| {
            let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0)?;
            Some((seconds * 1000.0).round() as i64)
        })
    }

    pub fn required_time_ms(&self, name: &str) -> Result<i64, String> {
        self.time_ms(name)?.ok_or_else(|| missing(name))
    }

    /// The claim with the user's name, which must not be blank.
    pub fn subject(&self, name: &str) -> Result<&str, String> {
        let subject = self.text(name)?.filter(|it| !java_trim(it).is_empty());
        subject.ok_or_else(|| missing(name))
    }

    fn typed<'s, T>(
        &'s self,
        name: &str,
        kind: &str,
        convert: impl FnOnce(&'s Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some(value) = self.claims.get(name).filter(|value| !value.is_null()) else {
            return Ok(None);
        };
        let converted = convert(value).map(Some);
        converted.ok_or_else(|| format!("the token's claim {name} is not {kind}"))
    }
}

/// Writes a token with the algorithm `none`.
pub fn unsigned(claims: JsonObject) -> String {
    let header = encode_base64(br#"{"alg":"none"}"#);
    let claims = encode_base64(Value::Object(claims).to_string().as_bytes());
    format!("{header}.{claims}.")
}

/// Removes what Java's `trim` does. Other white space is part of a principal's name.
pub fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// Decodes Base64 with either alphabet, as Kafka's library for tokens does.
pub fn decode_base64(text: &str) -> Option<Vec<u8>> {
    protocol::base64::decode(&text.replace('-', "+").replace('_', "/"))
}

/// Encodes with the alphabet for URLs, without padding.
pub fn encode_base64(bytes: &[u8]) -> String {
    let text = protocol::base64::encode(bytes);
    text.trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_")
}

fn missing(name: &str) -> String {
    format!("the token has no claim {name}")
}
