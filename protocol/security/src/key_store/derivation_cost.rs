//! Limits the time and memory of the key derivations that a file asks for, before a library runs them.
//!
//! Derivations are found by their identifiers in the bytes, so that none is missed in a kind of entry that
//! is not known here. The text of an error continues a sentence about the file or the key.

use pkcs8::der::Decode;

use super::{KeyStoreError, content};
use crate::der_element::{DerElement, OBJECT_IDENTIFIER};

/// Identifiers with their tag and length.
const SCRYPT: &[u8] = b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x04\x0b";
/// PBKDF2, and the older schemes of `encrypted_key`. All have a salt and a number of iterations.
const ITERATED: [&[u8]; 8] = [
    b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c",
    b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05\x03",
    b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03",
    b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x06",
    b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x01",
    b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x02",
    b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x05",
    b"\x06\x09\x2b\x06\x01\x04\x01\x2a\x02\x13\x01",
];

/// The limits of one derivation. OpenSSL takes 2048 iterations or 16 MiB, and keytool 10,000 iterations.
const ITERATIONS_MAX: u64 = 1_000_000;
const SCRYPT_BYTES_MAX: u64 = 256 << 20;
/// The limit of all derivations of a file. scrypt at its limit counts as [`ITERATIONS_MAX`].
const FILE_ITERATIONS_MAX: u64 = 10 * ITERATIONS_MAX;

/// The cost of the derivations that were found in one file.
#[derive(Default)]
pub(super) struct KeyDerivationCost {
    iterations: u64,
}

impl KeyDerivationCost {
    /// Adds each derivation in `der`. Those in its encrypted parts are not visible.
    pub fn add_all(&mut self, der: &[u8]) -> Result<(), KeyStoreError> {
        // No key is derived with parameters that cannot be parsed. They may be bytes of a certificate.
        for at in (0..der.len()).filter(|at| der[*at] == OBJECT_IDENTIFIER) {
            let rest = &der[at..];
            let iterated = || ITERATED.iter().find_map(|id| rest.strip_prefix(*id));
            if let Some(numbers) = rest.strip_prefix(SCRYPT).and_then(numbers_after_salt) {
                self.add_scrypt(numbers)?;
            } else if let Some([iterations]) = iterated().and_then(numbers_after_salt::<1>) {
                self.add_iterations(iterations)?;
            }
        }
        Ok(())
    }

    pub fn add_iterations(&mut self, iterations: u64) -> Result<(), KeyStoreError> {
        if iterations == 0 {
            return Err(content("is damaged: a key derivation has no iterations"));
        }
        if iterations > ITERATIONS_MAX {
            return Err(content(format!(
                "needs more than {ITERATIONS_MAX} iterations to derive a key: {iterations}"
            )));
        }
        self.iterations += iterations;
        match self.iterations <= FILE_ITERATIONS_MAX {
            true => Ok(()),
            false => Err(content(format!(
                "needs more than {FILE_ITERATIONS_MAX} iterations to derive all its keys"
            ))),
        }
    }

    /// RFC 7914, section 2. The crate panics if the cost is 0.
    fn add_scrypt(&mut self, [cost, block_size, lanes]: [u64; 3]) -> Result<(), KeyStoreError> {
        let named = format!("N={cost}, r={block_size}, p={lanes}");
        if cost < 2 || !cost.is_power_of_two() || block_size == 0 || lanes == 0 {
            return Err(content(format!(
                "is damaged: scrypt is not defined for {named}"
            )));
        }
        let factors = [cost, block_size, lanes].into_iter();
        let bytes = factors.fold(128, u64::saturating_mul);
        if bytes > SCRYPT_BYTES_MAX {
            return Err(content(format!(
                "needs more than {} MiB to derive a key: scrypt with {named}",
                SCRYPT_BYTES_MAX >> 20
            )));
        }
        self.add_iterations((bytes * ITERATIONS_MAX).div_ceil(SCRYPT_BYTES_MAX))
    }
}

/// Reads the sequence at the start of `bytes`: a salt, and then numbers.
fn numbers_after_salt<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    let mut rest = DerElement::first(bytes)?.content;
    let mut next = || {
        let element = DerElement::first(rest)?;
        rest = &rest[element.encoded.len()..];
        Some(element.encoded)
    };
    let _salt = next()?;
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = u64::from_der(next()?).ok()?;
    }
    Some(numbers)
}
