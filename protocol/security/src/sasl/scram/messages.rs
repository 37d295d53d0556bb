//! Parses the four messages of SCRAM (RFC 5802, section 7). Errors do not quote a message.

use protocol::base64;

/// A server keeps the first message until the final one arrives.
const MESSAGE_BYTES_MAX: usize = 8 * 1024;

pub struct ScramClientFirstMessage<'m> {
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: &'m str,
    pub is_token: bool,
    /// The message without its header.
    pub bare: &'m str,
}

pub struct ScramServerFirstMessage<'m> {
    pub nonce: &'m str,
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub whole: &'m str,
}

pub struct ScramClientFinalMessage<'m> {
    pub nonce: &'m str,
    pub proof: Vec<u8>,
    pub without_proof: &'m str,
}

/// The attributes of a message: `NAME=VALUE`, separated by commas.
struct ScramAttributes<'m>(std::str::Split<'m, char>);

impl<'m> ScramClientFirstMessage<'m> {
    pub fn parse(message: &'m [u8]) -> Result<Self, String> {
        let rest = text(message)?.strip_prefix("n,");
        let rest = rest.ok_or("it does not begin with n, (there is no channel binding)")?;
        let (authorization_id, bare) = rest.split_once(',').ok_or("its header has no end")?;
        let authorization_id = match authorization_id {
            "" => None,
            attribute => Some(unescape(ScramAttributes::of(attribute).next("a")?)?),
        };
        let mut attributes = ScramAttributes::of(bare);
        let user = unescape(attributes.next("n")?)?;
        let nonce = attributes.nonce()?;
        let is_token = attributes.extension("tokenauth")?;
        Ok(ScramClientFirstMessage {
            authorization_id,
            user,
            nonce,
            is_token: is_token.is_some_and(|value| value.eq_ignore_ascii_case("true")),
            bare,
        })
    }
}

impl<'m> ScramServerFirstMessage<'m> {
    pub fn parse(message: &'m [u8]) -> Result<Self, String> {
        let whole = text(message)?;
        let mut attributes = ScramAttributes::of(whole);
        let nonce = attributes.nonce()?;
        let salt = attributes.bytes("s")?;
        let iterations = attributes.next("i")?.parse();
        Ok(ScramServerFirstMessage {
            nonce,
            salt,
            iterations: iterations.map_err(|_| "its iterations are not a number")?,
            whole,
        })
    }
}

impl<'m> ScramClientFinalMessage<'m> {
    pub fn parse(message: &'m [u8]) -> Result<Self, String> {
        let (without_proof, proof) = text(message)?.rsplit_once(',').ok_or("it has no proof")?;
        let mut attributes = ScramAttributes::of(without_proof);
        // It should repeat the header. Kafka does not compare them, and some clients send a constant.
        attributes.bytes("c")?;
        Ok(ScramClientFinalMessage {
            nonce: attributes.nonce()?,
            proof: ScramAttributes::of(proof).bytes("p")?,
            without_proof,
        })
    }
}

/// The signature in the server's final message.
pub fn server_signature(message: &[u8]) -> Result<Vec<u8>, String> {
    ScramAttributes::of(text(message)?).bytes("v")
}

/// A user's name as messages have it.
pub fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Result<String, String> {
    let mut parts = escaped.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(2) {
            Some(("2C", rest)) => name.extend([",", rest]),
            Some(("3D", rest)) => name.extend(["=", rest]),
            _ => return Err("a name has = without 2C or 3D".to_owned()),
        }
    }
    match name.is_empty() {
        true => Err("a name is empty".to_owned()),
        false => Ok(name),
    }
}

fn text(message: &[u8]) -> Result<&str, String> {
    if message.len() > MESSAGE_BYTES_MAX {
        return Err(format!("it has more than {MESSAGE_BYTES_MAX} bytes"));
    }
    let text = str::from_utf8(message).ok().filter(|it| !it.contains('\0'));
    text.ok_or_else(|| "it is not a text in UTF-8".to_owned())
}

impl<'m> ScramAttributes<'m> {
    fn of(text: &'m str) -> Self {
        ScramAttributes(text.split(','))
    }

    fn next(&mut self, name: &str) -> Result<&'m str, String> {
        match self.0.next().and_then(|it| it.split_once('=')) {
            Some((found, value)) if found == name => Ok(value),
            _ => Err(format!("the attribute {name} is missing")),
        }
    }

    fn nonce(&mut self) -> Result<&'m str, String> {
        let nonce = self.next("r")?;
        match !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            true => Ok(nonce),
            false => Err("its nonce is empty or not printable".to_owned()),
        }
    }

    fn bytes(&mut self, name: &str) -> Result<Vec<u8>, String> {
        let bytes = base64::decode(self.next(name)?);
        bytes.ok_or_else(|| format!("the attribute {name} is not Base64"))
    }

    /// The value of one of the remaining attributes. The others are ignored.
    fn extension(self, name: &str) -> Result<Option<&'m str>, String> {
        let mut wanted = None;
        for attribute in self.0 {
            let (found, value) = attribute
                .split_once('=')
                .ok_or("an extension has no value")?;
            if found == name {
                wanted = Some(value);
            }
        }
        Ok(wanted)
    }
}
