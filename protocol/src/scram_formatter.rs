//! Derives SCRAM credentials from passwords (RFC 5802): the salted password and the two stored
//! keys.
//!
//! Like Kafka, this does not normalize passwords.

use hmac::digest::KeyInit;
use hmac::{Hmac, Mac};
use pbkdf2::pbkdf2_hmac_array;
use sha2::{Digest, Sha256, Sha512};

/// A SCRAM mechanism, with Kafka's number in requests and records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256
    Sha256 = 1,
    /// SCRAM-SHA-512
    Sha512 = 2,
}

/// The stored keys of a credential, with which the server verifies clients and proves its own
/// identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramKeys {
    /// The hash of the client key.
    pub stored_key: Vec<u8>,
    /// The server key.
    pub server_key: Vec<u8>,
}

impl ScramMechanism {
    /// All mechanisms, sorted by number.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism of a number.
    pub fn from_wire(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|known| *known as i8 == id)
    }

    /// The mechanism of a name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }

    /// The SASL name of the mechanism.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// `Hi` of RFC 5802: salts and hashes the password `iterations` times, at least once.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        match self {
            Self::Sha256 => pbkdf2_hmac_array::<Sha256, 32>(password, salt, iterations).to_vec(),
            Self::Sha512 => pbkdf2_hmac_array::<Sha512, 64>(password, salt, iterations).to_vec(),
        }
    }

    /// Derives the stored keys from a salted password.
    pub fn keys(self, salted_password: &[u8]) -> ScramKeys {
        let client_key = self.hmac(salted_password, &[b"Client Key"]);
        ScramKeys {
            stored_key: self.hash(&client_key),
            server_key: self.hmac(salted_password, &[b"Server Key"]),
        }
    }

    /// `HMAC` of RFC 5802, over the parts one after the other.
    pub fn hmac(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        match self {
            Self::Sha256 => mac::<Hmac<Sha256>>(key, parts),
            Self::Sha512 => mac::<Hmac<Sha512>>(key, parts),
        }
    }

    /// `H` of RFC 5802.
    pub fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let mac = <M as KeyInit>::new_from_slice(key);
    let mut mac = mac.expect("HMAC takes keys of any length");
    parts.iter().for_each(|part| mac.update(part));
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The salted password is PBKDF2 with one block, for which there are well-known test vectors.
    #[test]
    fn salted_passwords_match_test_vectors() {
        for (mechanism, iterations, begin) in [
            (
                ScramMechanism::Sha256,
                1,
                "120fb6cffcf8b32c43e7225256c4f837",
            ),
            (
                ScramMechanism::Sha256,
                4096,
                "c5e478d59288c841aa530db6845c4c8d",
            ),
            (
                ScramMechanism::Sha512,
                1,
                "867f70cf1ade02cff3752599a3a53dc4",
            ),
            (
                ScramMechanism::Sha512,
                4096,
                "d197b1b33db0143e018b12f3d1d1479e",
            ),
        ] {
            let salted = mechanism.salted_password(b"password", b"salt", iterations);
            let name = mechanism.name();
            let bits = salted.len() * 8;
            assert!(name.ends_with(&bits.to_string()), "{name}: {bits} bits");
            assert_eq!(hex(&salted[..16]), begin, "{name} {iterations}");
        }
    }

    /// The example of RFC 7677, section 3, with the password `pencil`. The server's signature is
    /// the HMAC of the messages with the server key. The client's proof is the client key XORed
    /// with the HMAC with the stored key.
    #[test]
    fn keys_match_the_example_of_rfc_7677() {
        let mechanism = ScramMechanism::Sha256;
        let salt = b"\x5b\x6d\x99\x68\x9d\x12\x35\x8e\xec\xa0\x4b\x14\x12\x36\xfa\x81";
        let salted = mechanism.salted_password(b"pencil", salt, 4096);
        let keys = mechanism.keys(&salted);
        let said: &[&[u8]] = &[
            b"n=user,r=rOprNGfwEbeRWgbNEkqO,",
            b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
              s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,",
            b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
        ];
        // 6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=
        assert_eq!(
            hex(&mechanism.hmac(&keys.server_key, said)),
            "eabae24d1062db75a9451ff0b6ea7e98c8546549ff741e672d3251b2397de46e"
        );
        // dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=
        let signature = mechanism.hmac(&keys.stored_key, said);
        let client_key = mechanism.hmac(&salted, &[b"Client Key"]);
        let proof: Vec<u8> = client_key
            .iter()
            .zip(&signature)
            .map(|(key, over)| key ^ over)
            .collect();
        assert_eq!(
            hex(&proof),
            "747cdb65aa56224e2352137e52d7bdcad6a0f738df30782caa69a2cfb0277554"
        );
    }
}
