//! The subject or issuer of a certificate, as Java's `X500Principal.getName` prints it (RFC 2253).
//!
//! ACLs and mapping rules compare this text, so each character matters.

use data_encoding::HEXLOWER;

use crate::der_element::{DerElement, OBJECT_IDENTIFIER, SEQUENCE, SET, identifier_text};

/// The types that have a keyword. Others are printed as numbers, with their values in hexadecimal.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

const UTF8: u8 = 0x0c;
const PRINTABLE: u8 = 0x13;
const EMAIL_ADDRESS: &str = "1.2.840.113549.1.9.1";

/// A subject or an issuer, in the forms for printing and for comparing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct X500Name {
    pub der: Vec<u8>,
    /// The most specific part first: `CN=alice,O=Example\, Inc.,C=US`.
    pub text: String,
    /// The most specific `CN`, if it is a string.
    pub common_name: Option<String>,
    pub emails: Vec<String>,
    /// The parts, the same for names that differ only in case, spaces and the types of their strings.
    canonical: Vec<String>,
    /// The values that Java compares byte by byte, sorted, with the index of their part.
    exact: Vec<(usize, Vec<u8>)>,
}

impl X500Name {
    pub fn parse(der: &[u8]) -> Option<X500Name> {
        let (mut texts, mut canonicals, mut common_name) = (Vec::new(), Vec::new(), None);
        let (mut emails, mut exact) = (Vec::new(), Vec::new());
        for part in DerElement::sequence(der)?.into_iter().rev() {
            let (mut text, mut canonical) = (Vec::new(), Vec::new());
            for attribute in part.children(SET)? {
                let [kind, value] = attribute.children(SEQUENCE)?[..] else {
                    return None;
                };
                if kind.tag != OBJECT_IDENTIFIER {
                    return None;
                }
                let number = identifier_text(kind.content)?;
                let keyword = KEYWORDS.iter().find(|(known, _)| *known == number);
                let name = keyword.map_or(number.as_str(), |(_, keyword)| keyword);
                if keyword.is_none() || ![UTF8, PRINTABLE].contains(&value.tag) {
                    exact.push((texts.len(), attribute.encoded.to_vec()));
                }
                let string = string_of(value);
                let hexadecimal = || format!("{name}=#{}", HEXLOWER.encode(value.encoded));
                text.push(match (keyword, &string) {
                    (Some(_), Some(string)) => format!("{name}={}", escaped(string)),
                    _ => hexadecimal(),
                });
                canonical.push(match &string {
                    Some(string) => format!("{name}={}", escaped(&folded(string))),
                    None => hexadecimal(),
                });
                match name {
                    "CN" => common_name = common_name.or(Some(string)),
                    EMAIL_ADDRESS => emails.extend(string),
                    _ => {}
                }
            }
            canonical.sort();
            texts.push(text.join("+"));
            canonicals.push(canonical.join("+"));
        }
        exact.sort();
        Some(X500Name {
            der: der.to_vec(),
            text: texts.join(","),
            common_name: common_name.flatten(),
            emails,
            canonical: canonicals,
            exact,
        })
    }

    /// Whether both name the same holder.
    pub fn is_same(&self, other: &X500Name) -> bool {
        self.canonical == other.canonical
    }

    /// Like [`Self::is_same`], but only UTF8String and PrintableString are interchangeable.
    pub fn is_same_in_java(&self, other: &X500Name) -> bool {
        self.is_same(other) && self.exact == other.exact
    }

    /// Whether this is `base` with any number of more specific parts.
    pub fn is_within(&self, base: &X500Name) -> bool {
        self.canonical.ends_with(&base.canonical)
    }

    pub fn is_empty(&self) -> bool {
        self.canonical.is_empty()
    }
}

/// The text of a value, if it is a string. An invalid one has no text: Java replaces its invalid
/// characters, so that different holders would get the same name.
fn string_of(value: DerElement<'_>) -> Option<String> {
    const TELETEX: u8 = 0x14;
    const IA5: u8 = 0x16;
    const GENERAL: u8 = 0x1b;
    const BMP: u8 = 0x1e;
    let bytes = value.content;
    match value.tag {
        UTF8 => String::from_utf8(bytes.to_vec()).ok(),
        PRINTABLE | TELETEX | IA5 | GENERAL => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        BMP => {
            let (units, []) = bytes.as_chunks() else {
                return None;
            };
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escaped(string: &str) -> String {
    let blank = [' ', '\r'];
    let start = string.len() - string.trim_start_matches(blank).len();
    let end = string.trim_end_matches(blank).len();
    let mut text = String::with_capacity(string.len());
    for (at, char) in string.char_indices() {
        if char == '\0' {
            text.push_str(r"\00");
            continue;
        }
        if !(start..end).contains(&at) || ",=+<>#;\"\\".contains(char) {
            text.push('\\');
        }
        text.push(char);
    }
    text
}

fn folded(string: &str) -> String {
    let string = string.trim_matches(|char| char <= ' ');
    let words: Vec<&str> = string.split(' ').filter(|word| !word.is_empty()).collect();
    words.join(" ").to_uppercase().to_lowercase()
}
