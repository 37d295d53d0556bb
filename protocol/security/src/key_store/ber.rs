//! Rewrites BER, which Bouncy Castle and NSS write, with definite lengths and with strings in one piece.

use crate::der_element::{CONSTRUCTED, DerElement, OCTET_STRING, encode};

/// The elements of a PKCS12 file are nested 10 deep.
const DEPTH_MAX: usize = 24;
const INDEFINITE: u8 = 0x80;

/// Rewrites the first element. Like Java it ignores what follows, such as a line break.
pub(super) fn definite(mut bytes: &[u8]) -> Option<Vec<u8>> {
    next(&mut bytes, DEPTH_MAX)
}

/// The bytes of an octet string with any tag.
pub(super) fn octets(string: DerElement<'_>) -> Option<Vec<u8>> {
    if string.tag & CONSTRUCTED == 0 {
        return Some(string.content.to_vec());
    }
    let pieces = string.children(string.tag)?;
    let are_strings = pieces.iter().all(|piece| piece.tag == OCTET_STRING);
    are_strings.then(|| pieces.iter().flat_map(|it| it.content).copied().collect())
}

fn next(rest: &mut &[u8], depth_left: usize) -> Option<Vec<u8>> {
    let depth_left = depth_left.checked_sub(1)?;
    let (tag, first) = (*rest.split_off_first()?, *rest.split_off_first()?);
    let mut content = Vec::new();
    if first == INDEFINITE && tag & CONSTRUCTED != 0 {
        while !rest.starts_with(&[0, 0]) {
            content.extend(next(rest, depth_left)?);
        }
        *rest = &rest[2..];
    } else {
        let length = match first {
            0..=0x7f => usize::from(first),
            0x81..=0x84 => {
                let digits = rest.split_off(..usize::from(first & 0x7f))?.iter();
                digits.fold(0, |length, digit| (length << 8) | usize::from(*digit))
            }
            _ => return None,
        };
        let mut inside = rest.split_off(..length)?;
        if tag & CONSTRUCTED == 0 {
            return Some(encode(tag, inside));
        }
        while !inside.is_empty() {
            content.extend(next(&mut inside, depth_left)?);
        }
    }
    let element = encode(tag, &content);
    match tag == OCTET_STRING | CONSTRUCTED {
        true => Some(encode(OCTET_STRING, &octets(DerElement::first(&element)?)?)),
        false => Some(element),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_joined_and_nesting_is_limited() {
        let ber = b"\x30\x80\x24\x80\x04\x01a\x04\x84\0\0\0\x01b\0\0\0\0";
        assert_eq!(definite(ber).unwrap(), b"\x30\x04\x04\x02ab");
        assert!((0..ber.len()).all(|length| definite(&ber[..length]).is_none()));
        assert_eq!(definite(&b"\x30\x80".repeat(1 << 20)), None);
    }
}
