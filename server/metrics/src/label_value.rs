//! The value of a label, and the limit on its length.

use std::fmt::Write;

/// The most bytes of a label's value before it is escaped. Every topic's name fits.
pub const LABEL_VALUE_BYTES_MAX: usize = 256;

/// The bytes that end a shortened value: `~` and 16 hexadecimal digits.
const HASH_SUFFIX_BYTES: usize = 17;

/// The value of a label. An empty text leaves the label out, which Prometheus takes for the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricLabelValue<'a> {
    /// Any text. One above [`LABEL_VALUE_BYTES_MAX`] is shortened, and ends with a hash of all of
    /// it, so that two long texts remain two series.
    Text(&'a str),
    /// A partition, shard, version or broker.
    Number(i64),
}

impl MetricLabelValue<'_> {
    /// Returns the value within the limit on its length, for callers that keep it.
    pub fn shortened(self) -> String {
        let mut text = String::new();
        self.append_to(&mut text);
        text
    }

    pub(crate) fn append_to(self, out: &mut String) {
        match self {
            Self::Number(number) => append_integer(out, number),
            Self::Text(text) if text.len() <= LABEL_VALUE_BYTES_MAX => out.push_str(text),
            Self::Text(text) => {
                let kept = text.floor_char_boundary(LABEL_VALUE_BYTES_MAX - HASH_SUFFIX_BYTES);
                // Writing to a string does not fail.
                let _ = write!(out, "{}~{:016x}", &text[..kept], fnv_1a(text));
            }
        }
    }
}

impl<'a> From<&'a str> for MetricLabelValue<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

impl<'a> From<&'a String> for MetricLabelValue<'a> {
    fn from(text: &'a String) -> Self {
        Self::Text(text)
    }
}

macro_rules! from_integers {
    ($($integer:ty),*) => {$(
        impl From<$integer> for MetricLabelValue<'_> {
            fn from(number: $integer) -> Self {
                Self::Number(i64::from(number))
            }
        }
    )*};
}
from_integers!(i16, u16, i32, u32, i64);

impl From<usize> for MetricLabelValue<'_> {
    fn from(number: usize) -> Self {
        Self::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// Appends a number in decimal. It takes a fraction of the time of `write!`.
pub(crate) fn append_integer(out: &mut String, number: i64) {
    if number < 0 {
        out.push('-');
    }
    let mut rest = number.unsigned_abs();
    let mut digits = [0_u8; 20];
    let mut first = digits.len();
    loop {
        first -= 1;
        digits[first] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out.extend(digits[first..].iter().map(|&digit| char::from(digit)));
}

/// A hash that is the same in every version and on every node, as the name of a series must be.
fn fnv_1a(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written<'a>(value: impl Into<MetricLabelValue<'a>>) -> String {
        let mut out = String::new();
        value.into().append_to(&mut out);
        out
    }

    #[test]
    fn numbers_are_decimal() {
        for number in [0, 7, -1, 10, 1_234_567_890, i64::MAX, i64::MIN] {
            assert_eq!(written(number), number.to_string());
        }
    }

    #[test]
    fn long_texts_are_shortened_and_stay_distinct() {
        let longest = "x".repeat(LABEL_VALUE_BYTES_MAX);
        assert_eq!(written(&longest), longest);
        for start in ["", "a", "ab"] {
            let long = format!("{start}{}", "€".repeat(200));
            let (one, other) = (written(&format!("{long}1")), written(&format!("{long}2")));
            assert!(one.len() <= LABEL_VALUE_BYTES_MAX);
            assert!(one.starts_with(&format!("{start}€€€")));
            assert_ne!(one, other);
        }
    }
}
