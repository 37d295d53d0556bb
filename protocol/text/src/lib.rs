//! Reads text files written by people: detects their encoding, and parses Java properties and logins.
//!
//! Must not open files or know any keys.

mod encoding;
pub mod jaas;
pub mod jvm_options;
pub mod properties;

pub use encoding::decode;
