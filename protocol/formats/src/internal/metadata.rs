//! Decodes the records of `__cluster_metadata`.

use protocol::wire::WireDecoder;

use super::json::{OrderedJsonValue, read_message};
use super::layouts;

const FRAME_VERSION: u32 = 1;

/// The type, version and data of a record, or Kafka's words for why it cannot be decoded.
pub fn json(value: &[u8]) -> Result<OrderedJsonValue, String> {
    let mut input = WireDecoder::new(value);
    let frame = number(&mut input, "frame version")?;
    if frame == 0 {
        let text = "Could not deserialize metadata record with frame version 0. Note that \
                    upgrades from the preview release of KRaft in 2.8 to newer versions are not \
                    supported.";
        return Err(text.into());
    }
    if u32::from(frame.unsigned_abs()) != FRAME_VERSION {
        return Err(format!(
            "Could not deserialize metadata record due to unknown frame version {frame}\
             (only frame version {FRAME_VERSION} is supported)"
        ));
    }
    let key = number(&mut input, "type")?;
    let version = number(&mut input, "version")?;
    let Some(message) = layouts::by_key(key) else {
        return Err(format!(
            "org.apache.kafka.common.errors.UnsupportedVersionException: \
             Unknown metadata id {key}"
        ));
    };
    let (data, left) = read_message(message, input.rest(), version)
        .map_err(|_| format!("Failed to deserialize record with type {key}"))?;
    if left > 0 {
        return Err(format!("Found {left} byte(s) of garbage after {key}"));
    }
    Ok(OrderedJsonValue::object([
        ("type", OrderedJsonValue::Text(type_name(message.name))),
        ("version", OrderedJsonValue::Integer(version.into())),
        ("data", data),
    ]))
}

fn number(input: &mut WireDecoder<'_>, what: &str) -> Result<i16, String> {
    let number = input.unsigned_varint();
    if input.status().is_err() {
        return Err(format!("Error while reading {what}"));
    }
    i16::try_from(number).map_err(|_| format!("Value for {what} was too large."))
}

/// Converts `NoOpRecord` to `NO_OP_RECORD`.
fn type_name(name: &str) -> String {
    let mut out = String::new();
    for (at, letter) in name.char_indices() {
        if at > 0 && letter.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(letter.to_ascii_uppercase());
    }
    out
}
