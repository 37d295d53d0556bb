//! Random changes of valid input, for the tests of parsers.

use test_rng::Rng;

/// The bytes with up to three random changes.
pub fn mutated(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=rng.below(3) {
        let at = rng.below(bytes.len());
        let Some(&old) = bytes.get(at) else { break };
        match rng.below(8) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, rng.one_of(&bytes)),
            2 => _ = bytes.remove(at),
            3 => bytes[at] = rng.one_of(&bytes),
            4 => bytes[at] = rng.one_of(&[0, 0x7f, 0x80, 0xff, old.wrapping_sub(1)]),
            _ => bytes[at] ^= 1 << rng.below(8u8),
        }
    }
    bytes
}

/// The same for a text, preferring the separators of SASL, JAAS, JSON and HTTP.
pub fn mutated_text(text: impl AsRef<[u8]>, rng: &mut Rng) -> Vec<u8> {
    let mut bytes = text.as_ref().to_vec();
    for _ in 0..=rng.below(3) {
        let at = rng.below(bytes.len() + 1);
        let byte = match rng.one_in(2) {
            true => *rng.of(b"\0\x01\x7f\xff,=;\"'\\/*{}$\r\n.:[0Af"),
            false => rng.bits() as u8,
        };
        match rng.below(8) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, byte),
            2 if at < bytes.len() => drop(bytes.remove(at)),
            _ if at < bytes.len() => bytes[at] = byte,
            _ => bytes.push(byte),
        }
    }
    bytes
}
