//! Types for Kafka's ids and numbers, so that they cannot be confused: an offset cannot be added to
//! a position, and a broker epoch is not a leader epoch.
//!
//! Messages contain raw integers, which are converted when they are read from a message.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::str::FromStr;
use std::sync::LazyLock;

use data_encoding::{BASE64URL_NOPAD, Encoding};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($raw:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct $name(pub $raw);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$raw> for $name {
            fn from(raw: $raw) -> Self {
                Self(raw)
            }
        }
    };
}

/// A type with differences: a distance can be added, and subtracting two values gives a distance.
macro_rules! scale {
    ($name:ident, $raw:ty) => {
        impl Add<$raw> for $name {
            type Output = Self;
            fn add(self, distance: $raw) -> Self {
                Self(self.0 + distance)
            }
        }

        impl AddAssign<$raw> for $name {
            fn add_assign(&mut self, distance: $raw) {
                self.0 += distance;
            }
        }

        impl Sub<$name> for $name {
            type Output = $raw;
            fn sub(self, from: Self) -> $raw {
                self.0 - from.0
            }
        }

        impl Sub<$raw> for $name {
            type Output = Self;
            fn sub(self, distance: $raw) -> Self {
                Self(self.0 - distance)
            }
        }
    };
}

number!(
    /// The number of a record in its partition's log, from 0.
    Offset(i64)
);
scale!(Offset, i64);

number!(
    /// A byte position in one segment file.
    Position(u32)
);
scale!(Position, u32);

number!(
    /// The number of a partition's leader, which rises with every election; -1 if it is unknown.
    LeaderEpoch(i32)
);

number!(
    /// The number of changes of a partition's leader and replicas since its creation; with ZooKeeper,
    /// the version of its state znode.
    PartitionEpoch(i32)
);

number!(
    /// The configured id of a broker; -1 is "none".
    BrokerId(i32)
);

number!(
    /// The number of a broker's registration; with ZooKeeper, the czxid of its znode. -1 if it is
    /// unknown.
    BrokerEpoch(i64)
);

number!(
    /// The id of an idempotent or transactional producer; -1 is "none".
    ProducerId(i64)
);

number!(
    /// The epoch of a producer, which rises when another process takes over its id; -1 is "none".
    ProducerEpoch(i16)
);

number!(
    /// The number of a partition in its topic, from 0.
    PartitionIndex(i32)
);

number!(
    /// Milliseconds since 1970-01-01T00:00Z; -1 is "none".
    TimestampMs(i64)
);
scale!(TimestampMs, i64);

impl Offset {
    /// The first offset of a new log.
    pub const ZERO: Self = Self(0);

    /// The offset after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Position {
    /// The beginning of a segment file.
    pub const ZERO: Self = Self(0);
}

impl LeaderEpoch {
    /// The epoch is unknown, for example in batches from clients.
    pub const NONE: Self = Self(-1);

    /// The epoch of the next leader.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl BrokerId {
    /// No broker.
    pub const NONE: Self = Self(-1);
}

impl BrokerEpoch {
    /// The epoch is unknown.
    pub const NONE: Self = Self(-1);
}

impl ProducerId {
    /// The producer is not idempotent.
    pub const NONE: Self = Self(-1);
}

impl ProducerEpoch {
    /// The producer is not idempotent.
    pub const NONE: Self = Self(-1);
}

impl TimestampMs {
    /// No timestamp.
    pub const NONE: Self = Self(-1);
}

/// A 128-bit id of a topic or log directory. As in Kafka, its text is 22 characters of URL-safe
/// base64 without padding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Uuid(pub [u8; 16]);

/// The text is not a valid id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected an id of 22 characters of URL-safe base64")]
pub struct InvalidUuid;

impl Uuid {
    /// No id.
    pub const ZERO: Self = Self([0; 16]);

    /// The id of the topic `__cluster_metadata`.
    pub const METADATA_TOPIC: Self = Self([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

    /// Whether this is [`Uuid::ZERO`].
    #[must_use]
    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(BASE64URL_NOPAD.encode_mut_str(&self.0, &mut [0; 22]))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Uuid {
    type Err = InvalidUuid;

    fn from_str(text: &str) -> Result<Self, InvalidUuid> {
        // Like Java, this ignores the unused bits of the last character.
        static LENIENT: LazyLock<Encoding> = LazyLock::new(|| {
            let mut lenient = BASE64URL_NOPAD.specification();
            lenient.check_trailing_bits = false;
            lenient.encoding().expect("the specification is valid")
        });
        let bytes = LENIENT.decode(text.as_bytes()).map_err(|_| InvalidUuid)?;
        bytes.try_into().map(Self).map_err(|_| InvalidUuid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_bits_of_a_uuid_are_ignored() {
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAR".parse(), Ok(Uuid::METADATA_TOPIC));
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAQ==".parse::<Uuid>(), Err(InvalidUuid));
    }

    #[test]
    fn uuids_have_the_text_of_kafka() {
        // Printed by Kafka's own Uuid class.
        let known = [
            (Uuid::ZERO, "AAAAAAAAAAAAAAAAAAAAAA"),
            (Uuid::METADATA_TOPIC, "AAAAAAAAAAAAAAAAAAAAAQ"),
            (
                Uuid(*b"\x01\x23\x45\x67\x89\xab\xcd\xef\xfe\xdc\xba\x98\x76\x54\x32\x10"),
                "ASNFZ4mrze_-3LqYdlQyEA",
            ),
        ];
        for (id, text) in known {
            assert_eq!(id.to_string(), text);
            assert_eq!(text.parse(), Ok(id));
        }
        assert_eq!("AAAA".parse::<Uuid>(), Err(InvalidUuid));
        assert_eq!("AAAAAAAAAAAAAAAAAAAA+/".parse::<Uuid>(), Err(InvalidUuid));
    }

    #[test]
    fn offsets_have_distances() {
        assert_eq!(Offset(5) + 3, Offset(8));
        assert_eq!(Offset(8) - Offset(5), 3);
        assert_eq!(Offset(8).next(), Offset(9));
        assert_eq!(Position(7) - 7, Position::ZERO);
    }
}
