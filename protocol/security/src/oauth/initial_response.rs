//! The client's first message (RFC 7628, section 3.1): `n,a=ann,^Aauth=Bearer TOKEN^Akey=value^A^A`,
//! where `^A` is the byte 1, and the authorization id and the extensions are optional.

use std::collections::BTreeMap;

const SEPARATOR: char = '\x01';
const AUTH_KEY: &str = "auth";

/// What a server uses of the message. Kafka's built-in handlers accept all extensions.
pub struct OAuthBearerClientFirstMessage<'a> {
    pub authorization_id: Option<String>,
    pub token: &'a str,
}

/// The error contains nothing of the message.
pub fn parse(message: &[u8]) -> Result<OAuthBearerClientFirstMessage<'_>, &'static str> {
    const INVALID: &str = "the first message is not one of OAUTHBEARER";
    let text = str::from_utf8(message).map_err(|_| INVALID)?;
    let (id, rest) = text
        .strip_prefix("n,")
        .and_then(|it| it.split_once(','))
        .ok_or(INVALID)?;
    let authorization_id = match id {
        "" => None,
        id => Some(id.strip_prefix("a=").and_then(unescape).ok_or(INVALID)?),
    };
    let pairs = rest.strip_prefix(SEPARATOR);
    let pairs = pairs.and_then(|it| it.strip_suffix("\x01\x01"));
    let mut auth = None;
    for pair in pairs.ok_or(INVALID)?.split(SEPARATOR) {
        match pair.split_once('=') {
            Some((AUTH_KEY, value)) => auth = Some(value),
            Some((key, value)) if is_extension(key, value) => {}
            _ => return Err(INVALID),
        }
    }
    let auth = auth.and_then(|it| it.split_once(' '));
    let bearer = auth.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let token = bearer.map(|(_, token)| token.trim_start_matches(' '));
    let token = token.filter(|token| is_token(token));
    Ok(OAuthBearerClientFirstMessage {
        authorization_id,
        token: token.ok_or("the first message has no bearer token")?,
    })
}

/// Writes the message. Token and extensions must be valid.
pub fn write(token: &str, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let mut message = format!("n,,{SEPARATOR}{AUTH_KEY}=Bearer {token}{SEPARATOR}");
    for (key, value) in extensions {
        message.push_str(&format!("{key}={value}{SEPARATOR}"));
    }
    message.push(SEPARATOR);
    message.into_bytes()
}

/// Whether a message can have this extension (KIP-342).
pub fn is_extension(key: &str, value: &str) -> bool {
    let is_of_value = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_key && key != AUTH_KEY && !value.is_empty() && value.bytes().all(is_of_value)
}

/// Whether a message can have this token (RFC 6750, section 2.1).
pub fn is_token(token: &str) -> bool {
    let letters = token.trim_end_matches('=');
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte);
    !letters.is_empty() && letters.bytes().all(is_letter)
}

fn unescape(name: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.starts_with("2C") || rest.starts_with("3D");
    let is_valid = !name.is_empty() && name.split('=').skip(1).all(is_escape);
    is_valid.then(|| name.replace("=2C", ",").replace("=3D", "="))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_parsed() {
        let extensions = BTreeMap::from([("cluster".to_owned(), "a=b, c".to_owned())]);
        let written = write("a.b.", &extensions);
        assert_eq!(
            written,
            b"n,,\x01auth=Bearer a.b.\x01cluster=a=b, c\x01\x01"
        );
        assert_eq!(parse(&written).unwrap().token, "a.b.");
        let message = parse(b"n,a=x=2C=3D2C,\x01host=h\x01auth=bEARER  t==\x01\x01").unwrap();
        assert_eq!(message.authorization_id.as_deref(), Some("x,=2C"));
        assert_eq!(message.token, "t==");
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for message in [
            "",
            "\x01",
            "n,,\x01\x01",
            "y,,\x01auth=Bearer t\x01\x01",
            "n,a=,\x01auth=Bearer t\x01\x01",
            "n,a=x=y,\x01auth=Bearer t\x01\x01",
            "n,,\x01auth=Bearer t\x01",
            "n,,\x01auth=Basic t\x01\x01",
            "n,,\x01auth=Bearer \x01\x01",
            "n,,\x01auth=Bearer t t\x01\x01",
            "n,,\x01auth=Bearer t\x01k1=v\x01\x01",
            "n,,\x01key=v\x01\x01",
        ] {
            assert!(parse(message.as_bytes()).is_err(), "{message:?}");
        }
    }
}
