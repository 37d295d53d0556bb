//! Base64 as Java's basic encoder writes it (RFC 4648, section 4).

use std::sync::LazyLock;

use data_encoding::{BASE64, BASE64_NOPAD, Encoding};

/// Encodes bytes, with padding.
pub fn encode(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// Decodes a text with or without padding; `None` if it is not base64. Unused bits of the last
/// character are ignored, as in Java.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    static LENIENT: LazyLock<Encoding> = LazyLock::new(|| {
        let mut lenient = BASE64_NOPAD.specification();
        lenient.check_trailing_bits = false;
        lenient.encoding().expect("the specification is valid")
    });
    let letters = text.trim_end_matches('=');
    if letters != text && text.len() != letters.len().next_multiple_of(4) {
        return None;
    }
    LENIENT.decode(letters.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_encoded_and_decoded() {
        for (bytes, text) in [
            ("", ""),
            ("a", "YQ=="),
            ("ab", "YWI="),
            ("abc", "YWJj"),
            ("?>?>", "Pz4/Pg=="),
        ] {
            assert_eq!(encode(bytes.as_bytes()), text);
            let decoded = Some(bytes.as_bytes().to_vec());
            assert_eq!(decode(text), decoded);
            assert_eq!(decode(text.trim_end_matches('=')), decoded);
        }
        assert_eq!(decode("YR=="), Some(b"a".to_vec()));
        for invalid in [
            "Y", "Y===", "====", "YQ==YQ==", "YQ\n", "YQ=", "YQ===", "Y=Q=", "YQ-_", "é",
        ] {
            assert_eq!(decode(invalid), None, "{invalid}");
        }
    }
}
