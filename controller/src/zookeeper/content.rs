//! Reads and writes the contents of znodes: JSON, as Kafka's `Json` does it.

use std::fmt;
use std::marker::PhantomData;

use protocol::ids::TimestampMs;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use super::ZnodePath;

/// What a znode contains.
pub trait ZnodeContent: Sized {
    /// Parses the data of a znode. [`read`] adds the path to the error.
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError>;

    /// The data to write to a znode.
    fn to_bytes(&self) -> Vec<u8>;
}

/// The reason why the data of a znode cannot be understood.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ZnodeContentParseError(pub String);

/// A znode that cannot be understood.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the znode {znode} cannot be read: {problem}")]
pub struct InvalidZnodeError {
    /// The znode whose data is invalid.
    pub znode: ZnodePath,
    /// What is wrong with its data.
    pub problem: ZnodeContentParseError,
}

/// Parses the data of a znode.
pub fn read<C: ZnodeContent>(znode: &ZnodePath, data: &[u8]) -> Result<C, InvalidZnodeError> {
    C::parse(data).map_err(|problem| InvalidZnodeError {
        znode: znode.clone(),
        problem,
    })
}

/// A znode that can be empty.
impl<C: ZnodeContent> ZnodeContent for Option<C> {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        match data {
            [] => Ok(None),
            data => C::parse(data).map(Some),
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        self.as_ref().map(C::to_bytes).unwrap_or_default()
    }
}

pub(super) fn invalid<T>(problem: impl Into<String>) -> Result<T, ZnodeContentParseError> {
    Err(ZnodeContentParseError(problem.into()))
}

/// Parses a JSON object. Like Kafka, ignores what follows it.
pub(super) fn from_json<'a, T: Deserialize<'a>>(
    data: &'a [u8],
) -> Result<T, ZnodeContentParseError> {
    // serde also reads structs from arrays.
    if data.trim_ascii_start().first() != Some(&b'{') {
        return invalid("expected a JSON object");
    }
    let mut reader = serde_json::Deserializer::from_slice(data);
    T::deserialize(&mut reader).map_err(|problem| ZnodeContentParseError(problem.to_string()))
}

/// Writes a JSON object. Kafka escapes control characters in upper case, and also characters above
/// U+FFFF, which is the same value.
pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the keys are strings, and a vector can be written to")
}

/// A time as Kafka writes it; -1 if it is missing or not a number, because Kafka does not read it.
pub(super) fn timestamp(text: Option<&str>) -> TimestampMs {
    let ms = text.and_then(|text| text.parse().ok());
    TimestampMs(ms.unwrap_or(-1))
}

/// The members of a JSON object whose names are data. They keep their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OrderedJsonObject<V>(pub Vec<(String, V)>);

impl<V> Default for OrderedJsonObject<V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<V: Serialize> Serialize for OrderedJsonObject<V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for OrderedJsonObject<V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(OrderedJsonObjectVisitor(PhantomData))
    }
}

struct OrderedJsonObjectVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for OrderedJsonObjectVisitor<V> {
    type Value = OrderedJsonObject<V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(OrderedJsonObject(members))
    }
}
