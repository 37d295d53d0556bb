//! Splits and builds the inputs that several fuzz targets need.

use std::iter;

use data_encoding::BASE64;

/// The password of all stores and keys among the seeds.
pub const PASSWORD: Option<&str> = Some("changeit");

const CERTIFICATES: &str = include_str!("../../samples/tls/certificates.txt");

/// A certificate of the tests and its key, both in DER.
pub struct SampleCertificate {
    pub name: &'static str,
    pub der: Vec<u8>,
    pub key: Vec<u8>,
}

/// All certificates of the tests.
pub fn sample_certificates() -> impl Iterator<Item = SampleCertificate> {
    let decoded = |word: &str| BASE64.decode(word.as_bytes()).expect("Base64");
    CERTIFICATES.lines().map(move |line| {
        let words: Vec<&str> = line.split(' ').collect();
        SampleCertificate {
            name: words[0],
            der: decoded(words[1]),
            key: decoded(words[2]),
        }
    })
}

/// The parts of an input, each after two bytes with its length.
pub fn parts(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    iter::from_fn(move || {
        let (length, rest) = input.split_first_chunk()?;
        let part;
        (part, input) = rest.split_at(rest.len().min(u16::from_be_bytes(*length).into()));
        Some(part)
    })
}

/// The position of the first `piece`.
pub fn find(bytes: &[u8], piece: &[u8]) -> Option<usize> {
    bytes.windows(piece.len()).position(|it| it == piece)
}

/// Replaces the first `$NONCE` by the nonce in the other end's message of SCRAM, which is random.
pub fn with_nonce(message: &[u8], received: &[u8]) -> Vec<u8> {
    const MARK: &[u8] = b"$NONCE";
    let (Some(mark), Some(attribute)) = (find(message, MARK), find(received, b"r=")) else {
        return message.to_vec();
    };
    let mut pieces = received[attribute + 2..].split(|it| *it == b',' || *it == 0);
    let nonce = pieces.next().unwrap_or_default();
    [&message[..mark], nonce, &message[mark + MARK.len()..]].concat()
}

/// A frame without its size, which must be right.
pub fn without_size(frame: &[u8]) -> &[u8] {
    let (size, rest) = frame.split_first_chunk().expect("a frame has a size");
    assert_eq!(u32::from_be_bytes(*size) as usize, rest.len());
    rest
}

/// An element of DER with these pieces as its content.
pub fn der(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let digits = content.len().to_be_bytes();
    let digits: Vec<u8> = digits.into_iter().skip_while(|it| *it == 0).collect();
    match content.len() {
        length @ ..0x80 => [&[tag, length as u8][..], &content].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8][..], &digits, &content].concat(),
    }
}

/// A block of PEM.
pub fn pem(label: &str, der: &[u8]) -> String {
    let base64 = BASE64.encode(der);
    format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n")
}

/// Whether DER has a salt followed by numbers that are within the limits of a key derivation, but would
/// take much of a fuzzer's time. A number of four bytes is beyond all limits, and must be rejected at once.
pub fn has_slow_derivation(der: &[u8]) -> bool {
    const OCTET_STRING: u8 = 4;
    const INTEGER: u8 = 2;
    const COST_MAX: u64 = 256;
    let cost_at = |at: usize| {
        let [OCTET_STRING, salt_bytes, rest @ ..] = &der[at..] else {
            return None;
        };
        let (mut rest, mut cost) = (rest.get(usize::from(*salt_bytes)..)?, 1u64);
        while let [INTEGER, length @ 1..=3, after @ ..] = rest {
            let digits;
            (digits, rest) = after.split_at_checked(usize::from(*length))?;
            let number = digits
                .iter()
                .fold(0, |it, digit| it << 8 | u64::from(*digit));
            cost = cost.saturating_mul(number.max(1));
        }
        Some(cost)
    };
    (0..der.len()).any(|at| cost_at(at) > Some(COST_MAX))
}
