//! Decodes text files in the encodings that editors and shells write.

/// The byte-order mark of UTF-8.
const UTF_8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

type Utf16UnitDecoder = fn([u8; 2]) -> u16;

/// Decodes a file in UTF-8 or UTF-16. Removes the byte-order mark and converts line ends to
/// newlines. UTF-16 without a mark is recognised if the first character is in ASCII. The error
/// names the line, the problem and the solution.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (little, big): (Utf16UnitDecoder, Utf16UnitDecoder) =
        (u16::from_le_bytes, u16::from_be_bytes);
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            Err("the file is in UTF-32: save it as UTF-8".to_owned())
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, little),
        [0xfe, 0xff, rest @ ..] => utf16(rest, big),
        [1..=127, 0, ..] => utf16(bytes, little),
        [0, 1..=127, ..] => utf16(bytes, big),
        _ => utf8(without_mark(bytes)),
    };
    text.map(|text| with_newlines(&text))
}

/// Decodes a file in ISO-8859-1, in which all bytes are valid.
pub(crate) fn decode_latin1(bytes: &[u8]) -> String {
    let letters = without_mark(bytes).iter().map(|byte| char::from(*byte));
    with_newlines(&letters.collect::<String>())
}

/// Decodes a file in which some lines are in UTF-8 and others in ISO-8859-1, as two editors leave it.
pub(crate) fn decode_mixed(bytes: &[u8]) -> String {
    let lines = without_mark(bytes).split_inclusive(|byte| *byte == b'\n' || *byte == b'\r');
    let decoded = lines.map(|line| match std::str::from_utf8(line) {
        Ok(text) => text.to_owned(),
        Err(_) => line.iter().map(|byte| char::from(*byte)).collect(),
    });
    with_newlines(&decoded.collect::<String>())
}

fn with_newlines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(UTF_8_MARK).unwrap_or(bytes)
}

fn utf16(bytes: &[u8], to_unit: Utf16UnitDecoder) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| to_unit(*pair)).collect();
    match String::from_utf16(&units) {
        Ok(text) if rest.is_empty() && !text.contains('\0') => Ok(text),
        _ => Err("the file is not valid UTF-16: save it as UTF-8".to_owned()),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let line_at = |place: usize| 1 + bytes[..place].iter().filter(|byte| **byte == b'\n').count();
    if let Some(place) = bytes.iter().position(|byte| *byte == 0) {
        // PowerShell's >> appends UTF-16 to a file in any encoding.
        return Err(format!(
            "line {} has zero bytes, probably because UTF-16 was appended to a file in UTF-8: save the \
             whole file as UTF-8",
            line_at(place)
        ));
    }
    String::from_utf8(bytes.to_vec()).map_err(|error| {
        let line = line_at(error.utf8_error().valid_up_to());
        format!("line {line} is not valid UTF-8: save the file as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn every_encoding_is_decoded() {
        let text = "# données\na=1\n";
        let marked = format!("\u{feff}{text}");
        let saved = [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(text, u16::to_le_bytes),
            utf16(&marked, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
            utf16(&marked, u16::to_be_bytes),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:x?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn errors_name_the_line_and_the_problem() {
        let appended = [b"a=1\n".to_vec(), utf16("b=2\n", u16::to_le_bytes)].concat();
        let cut = &utf16("\u{feff}a=1", u16::to_le_bytes)[..7];
        for (bytes, cause) in [
            (&b"a\nb\xe9\n"[..], "line 2 is not valid UTF-8"),
            (&appended, "line 2 has zero bytes"),
            (cut, "the file is not valid UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "the file is in UTF-32"),
        ] {
            let rejection = decode(bytes).unwrap_err();
            assert!(rejection.starts_with(cause), "{rejection}");
        }
    }
}
