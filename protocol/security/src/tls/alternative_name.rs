//! A name of any type in a certificate's extension: `GeneralName` of RFC 5280.

use std::fmt;
use std::net::IpAddr;

use data_encoding::HEXLOWER;

use super::distinguished_name::X500Name;
use super::printable;
use crate::der_element::DerElement;

/// The numbers of the types.
const EMAIL: u8 = 1;
const DNS: u8 = 2;
const DIRECTORY: u8 = 4;
const URI: u8 = 6;
const IP: u8 = 7;

/// A subject alternative name, or the base of a name constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum X509SubjectAlternativeName {
    /// In lower case.
    Dns(String),
    Ip(IpAddr),
    Email(String),
    Uri(String),
    Directory(X500Name),
    /// The number of its type, and its content. Also the address and mask of a constraint, and an address or a
    /// directory name that is malformed.
    Other(u8, Vec<u8>),
}

impl X509SubjectAlternativeName {
    /// Returns `None` if the tag is not context-specific.
    pub fn parse(element: DerElement<'_>) -> Option<X509SubjectAlternativeName> {
        if element.tag & 0xc0 != 0x80 {
            return None;
        }
        let (kind, bytes) = (element.tag & 0x1f, element.content);
        let text = || String::from_utf8_lossy(bytes).into_owned();
        let known = match kind {
            EMAIL => Some(X509SubjectAlternativeName::Email(text())),
            DNS => Some(X509SubjectAlternativeName::Dns(text().to_ascii_lowercase())),
            DIRECTORY => X500Name::parse(bytes).map(X509SubjectAlternativeName::Directory),
            URI => Some(X509SubjectAlternativeName::Uri(text())),
            IP => {
                let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let address = version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                address.ok().map(X509SubjectAlternativeName::Ip)
            }
            _ => None,
        };
        Some(known.unwrap_or_else(|| X509SubjectAlternativeName::Other(kind, bytes.to_vec())))
    }

    /// The names, for messages.
    pub fn list<'n>(names: impl IntoIterator<Item = &'n X509SubjectAlternativeName>) -> String {
        let names: Vec<String> = names.into_iter().map(ToString::to_string).collect();
        printable(&names.join(", "))
    }

    pub fn has_type_of(&self, other: &X509SubjectAlternativeName) -> bool {
        self.kind() == other.kind()
    }

    fn kind(&self) -> u8 {
        match self {
            X509SubjectAlternativeName::Dns(_) => DNS,
            X509SubjectAlternativeName::Ip(_) => IP,
            X509SubjectAlternativeName::Email(_) => EMAIL,
            X509SubjectAlternativeName::Uri(_) => URI,
            X509SubjectAlternativeName::Directory(_) => DIRECTORY,
            X509SubjectAlternativeName::Other(kind, _) => *kind,
        }
    }
}

impl fmt::Display for X509SubjectAlternativeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            X509SubjectAlternativeName::Dns(name) => write!(f, "DNS:{name}"),
            X509SubjectAlternativeName::Ip(address) => write!(f, "IP:{address}"),
            X509SubjectAlternativeName::Email(address) => write!(f, "email:{address}"),
            X509SubjectAlternativeName::Uri(uri) => write!(f, "URI:{uri}"),
            X509SubjectAlternativeName::Directory(name) => write!(f, "directory:{}", name.text),
            X509SubjectAlternativeName::Other(kind, bytes) => {
                write!(f, "type {kind}:{}", HEXLOWER.encode(bytes))
            }
        }
    }
}
