//! Splits DER into its elements, where their exact bytes are needed or their types are not known.

use x509_parser::der_parser::oid::Oid;

/// The longest object identifier. The time to print one grows with the square of its size.
const IDENTIFIER_BYTES_MAX: usize = 256;

pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The bit of a tag whose content consists of elements.
pub(crate) const CONSTRUCTED: u8 = 0x20;

/// A tag, a length and a content.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DerElement<'d> {
    pub tag: u8,
    pub content: &'d [u8],
    /// The element with its tag and length.
    pub encoded: &'d [u8],
}

impl<'d> DerElement<'d> {
    /// Reads the element at the start of `bytes`. Tags of more than one byte are not supported.
    pub fn first(bytes: &'d [u8]) -> Option<DerElement<'d>> {
        let (&[tag, first], mut rest) = bytes.split_first_chunk()?;
        let length = match first {
            _ if tag & 0x1f == 0x1f => return None,
            0..=0x7f => usize::from(first),
            0x81..=0x83 => {
                let digits = rest.split_off(..usize::from(first & 0x7f))?.iter();
                digits.fold(0, |length, digit| (length << 8) | usize::from(*digit))
            }
            _ => return None,
        };
        Some(DerElement {
            tag,
            content: rest.get(..length)?,
            encoded: &bytes[..bytes.len() - rest.len() + length],
        })
    }

    /// The elements inside this one, if it has the tag.
    pub fn children(self, tag: u8) -> Option<Vec<DerElement<'d>>> {
        let mut rest = (self.tag == tag).then_some(self.content)?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let child = DerElement::first(rest)?;
            rest = &rest[child.encoded.len()..];
            children.push(child);
        }
        Some(children)
    }

    /// The elements of the sequence that `bytes` consist of.
    pub fn sequence(bytes: &'d [u8]) -> Option<Vec<DerElement<'d>>> {
        let whole = DerElement::first(bytes).filter(|it| it.encoded.len() == bytes.len())?;
        whole.children(SEQUENCE)
    }
}

/// The element with this tag and content.
pub(crate) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let digits = content.len().to_be_bytes();
    let digits = &digits[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        length @ ..0x80 => [&[tag, length as u8], content].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, content].concat(),
    }
}

/// The content of an object identifier as `2.5.4.3`; `None` if it is too long or not valid. A number that is
/// padded or incomplete would give it the text of another identifier.
pub(crate) fn identifier_text(content: &[u8]) -> Option<String> {
    let is_last_digit = |byte: &u8| byte & 0x80 == 0;
    let numbers = || content.split_inclusive(is_last_digit);
    let is_valid = content.len() <= IDENTIFIER_BYTES_MAX
        && content.last().is_some_and(is_last_digit)
        && numbers().all(|digits| digits[0] != 0x80);
    let first = numbers().next().filter(|it| is_valid && it.len() <= 9)?;
    // The first number stands for two. `Oid` reads only one byte of it.
    let both = (first.iter()).fold(0, |both, digit| (both << 7) | u64::from(digit & 0x7f));
    let root = (both / 40).min(2);
    let text = format!("{root}.{}", both - 40 * root);
    Some(match &content[first.len()..] {
        [] => text,
        rest => format!("{text}.{}", Oid::new_relative(rest.into()).to_id_string()),
    })
}
