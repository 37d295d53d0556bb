//! Parses message schemas: JSON with `//` comments.
//!
//! The result is normalised: all structs of a message are in one list, the message itself first,
//! with the versions that can contain them. The versions of fields are limited to these.

use serde_json::Value;

use super::names;

/// The type of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageSchemaKind {
    Request,
    Response,
    /// The header of requests or responses.
    Header,
    /// A record of the metadata log.
    Metadata,
    /// All other types, such as records of coordinators' topics and data of group members.
    Data,
}

/// A range of versions; empty if `low > high`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageSchemaVersionRange {
    pub low: i16,
    pub high: i16,
}

impl MessageSchemaVersionRange {
    pub const NONE: MessageSchemaVersionRange = MessageSchemaVersionRange { low: 0, high: -1 };

    pub fn is_empty(self) -> bool {
        self.low > self.high
    }

    pub fn and(self, other: MessageSchemaVersionRange) -> MessageSchemaVersionRange {
        let both = MessageSchemaVersionRange {
            low: self.low.max(other.low),
            high: self.high.min(other.high),
        };
        if both.is_empty() {
            MessageSchemaVersionRange::NONE
        } else {
            both
        }
    }

    pub fn contains(self, version: i16) -> bool {
        (self.low..=self.high).contains(&version)
    }

    /// The versions before `other`, which must end with `self`.
    fn before(self, other: MessageSchemaVersionRange) -> MessageSchemaVersionRange {
        if other.is_empty() {
            return self;
        }
        self.and(MessageSchemaVersionRange {
            low: i16::MIN,
            high: other.low - 1,
        })
    }

    pub fn parse(text: &str) -> Result<MessageSchemaVersionRange, String> {
        let number = |text: &str| {
            text.parse::<i16>()
                .map_err(|e| format!("version {text}: {e}"))
        };
        if text == "none" {
            Ok(MessageSchemaVersionRange::NONE)
        } else if let Some(low) = text.strip_suffix('+') {
            Ok(MessageSchemaVersionRange {
                low: number(low)?,
                high: i16::MAX,
            })
        } else if let Some((low, high)) = text.split_once('-') {
            Ok(MessageSchemaVersionRange {
                low: number(low)?,
                high: number(high)?,
            })
        } else {
            number(text).map(|version| MessageSchemaVersionRange {
                low: version,
                high: version,
            })
        }
    }
}

/// The type of a field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MessageSchemaFieldType {
    Bool,
    I8,
    I16,
    U16,
    I32,
    I64,
    F64,
    Uuid,
    String,
    Bytes,
    Records,
    /// A struct, by its Rust name.
    Struct(String),
    Array(Box<MessageSchemaFieldType>),
}

impl MessageSchemaFieldType {
    fn parse(text: &str) -> MessageSchemaFieldType {
        match text {
            "bool" => MessageSchemaFieldType::Bool,
            "int8" => MessageSchemaFieldType::I8,
            "int16" => MessageSchemaFieldType::I16,
            "uint16" => MessageSchemaFieldType::U16,
            "int32" => MessageSchemaFieldType::I32,
            "int64" => MessageSchemaFieldType::I64,
            "float64" => MessageSchemaFieldType::F64,
            "uuid" => MessageSchemaFieldType::Uuid,
            "string" => MessageSchemaFieldType::String,
            "bytes" => MessageSchemaFieldType::Bytes,
            "records" => MessageSchemaFieldType::Records,
            _ => match text.strip_prefix("[]") {
                Some(element) => {
                    MessageSchemaFieldType::Array(Box::new(MessageSchemaFieldType::parse(element)))
                }
                None => MessageSchemaFieldType::Struct(text.to_owned()),
            },
        }
    }

    /// The name of the struct, or of the array's elements if they are structs.
    pub fn struct_name(&self) -> Option<&str> {
        match self {
            MessageSchemaFieldType::Struct(name) => Some(name),
            MessageSchemaFieldType::Array(element) => element.struct_name(),
            _ => None,
        }
    }

    pub fn rename_struct(&mut self, from: &str, to: &str) {
        match self {
            MessageSchemaFieldType::Struct(name) if name == from => to.clone_into(name),
            MessageSchemaFieldType::Array(element) => element.rename_struct(from, to),
            _ => {}
        }
    }
}

/// One field of a struct.
#[derive(Clone, Debug)]
pub struct MessageSchemaField {
    /// The Rust name.
    pub name: String,
    pub ty: MessageSchemaFieldType,
    /// The versions in which it is an ordinary field.
    pub plain: MessageSchemaVersionRange,
    /// The versions in which it is a tagged field.
    pub tagged: MessageSchemaVersionRange,
    pub tag: u32,
    /// The versions in which it can be null.
    pub nullable: MessageSchemaVersionRange,
    pub ignorable: bool,
    /// The schema's default; empty for the default of the type.
    pub default: String,
    /// Whether it has the fixed layout in all versions.
    pub never_flexible: bool,
}

impl MessageSchemaField {
    /// Whether its Rust type is an `Option`.
    pub fn is_option(&self) -> bool {
        !self.nullable.is_empty() || self.ty == MessageSchemaFieldType::Records
    }

    pub fn defaults_to_null(&self) -> bool {
        self.default == "null" || self.ty == MessageSchemaFieldType::Records
    }
}

/// A struct, or a message as a whole.
#[derive(Clone, Debug)]
pub struct MessageSchemaStruct {
    /// The Rust name.
    pub name: String,
    /// The versions of the message that can contain it.
    pub versions: MessageSchemaVersionRange,
    pub fields: Vec<MessageSchemaField>,
}

/// A message and its structs.
#[derive(Clone, Debug)]
pub struct MessageSchema {
    pub kind: MessageSchemaKind,
    /// The API key or the type of the metadata record.
    pub key: Option<i16>,
    /// The name in the schema, such as `ProduceRequest`.
    pub name: String,
    pub versions: MessageSchemaVersionRange,
    pub flexible: MessageSchemaVersionRange,
    /// The versions that brokers with ZooKeeper serve, which are those of Kafka 3.9.
    pub on_zookeeper_broker: MessageSchemaVersionRange,
    /// All structs; the first one is the message itself.
    pub structs: Vec<MessageSchemaStruct>,
}

impl MessageSchema {
    /// The name without `Request` or `Response`.
    pub fn api_name(&self) -> &str {
        let name = self.name.as_str();
        name.strip_suffix("Request")
            .or_else(|| name.strip_suffix("Response"))
            .unwrap_or(name)
    }

    pub fn find(&self, name: &str) -> &MessageSchemaStruct {
        self.structs
            .iter()
            .find(|s| s.name == name)
            .unwrap_or_else(|| panic!("{} has no struct {name}", self.name))
    }

    /// The first flexible version; `i16::MAX` if there is none.
    pub fn flexible_from(&self) -> i16 {
        if self.flexible.is_empty() {
            i16::MAX
        } else {
            self.flexible.low
        }
    }
}

pub fn parse(json: &Value) -> Result<MessageSchema, String> {
    let kind = match string(json, "type")? {
        "request" => MessageSchemaKind::Request,
        "response" => MessageSchemaKind::Response,
        "header" => MessageSchemaKind::Header,
        "metadata" => MessageSchemaKind::Metadata,
        "data" => MessageSchemaKind::Data,
        other => return Err(format!("unknown type of message {other}")),
    };
    let mut message = MessageSchema {
        kind,
        key: json["apiKey"]
            .as_i64()
            .and_then(|key| i16::try_from(key).ok()),
        name: string(json, "name")?.to_owned(),
        versions: MessageSchemaVersionRange::parse(string(json, "validVersions")?)?,
        flexible: MessageSchemaVersionRange::parse(string(json, "flexibleVersions")?)?,
        on_zookeeper_broker: match list(json, "listeners").iter().any(|l| l == "zkBroker") {
            true => MessageSchemaVersionRange::parse(string(json, "versionsIn39")?)?,
            false => MessageSchemaVersionRange::NONE,
        },
        structs: Vec::new(),
    };
    let (name, versions) = (message.name.clone(), message.versions);
    add_struct(&mut message, &name, versions, list(json, "fields"))?;
    for common in list(json, "commonStructs") {
        let name = string(common, "name")?.to_owned();
        let common_versions = versions.and(MessageSchemaVersionRange::parse(string(
            common, "versions",
        )?)?);
        add_struct(&mut message, &name, common_versions, list(common, "fields"))?;
    }
    Ok(message)
}

fn add_struct(
    message: &mut MessageSchema,
    name: &str,
    versions: MessageSchemaVersionRange,
    fields: &[Value],
) -> Result<(), String> {
    let at = message.structs.len();
    message.structs.push(MessageSchemaStruct {
        name: name.to_owned(),
        versions,
        fields: Vec::new(),
    });
    for json in fields {
        let field = field(json, versions, message.flexible)?;
        if field.plain.is_empty() && field.tagged.is_empty() {
            continue;
        }
        let inner = list(json, "fields");
        if let (Some(struct_name), false) = (field.ty.struct_name(), inner.is_empty()) {
            let present = versions.and(MessageSchemaVersionRange::parse(versions_text(json)?)?);
            add_struct(message, struct_name, present, inner)?;
        }
        message.structs[at].fields.push(field);
    }
    Ok(())
}

fn versions_text(json: &Value) -> Result<&str, String> {
    string(json, "versions").or_else(|_| string(json, "taggedVersions"))
}

fn field(
    json: &Value,
    possible: MessageSchemaVersionRange,
    flexible: MessageSchemaVersionRange,
) -> Result<MessageSchemaField, String> {
    let name = string(json, "name")?;
    let present = possible.and(MessageSchemaVersionRange::parse(versions_text(json)?)?);
    let optional = |key: &str| {
        json[key].as_str().map_or(
            Ok(MessageSchemaVersionRange::NONE),
            MessageSchemaVersionRange::parse,
        )
    };
    let tagged = present.and(optional("taggedVersions")?).and(flexible);
    let never_flexible = match json["flexibleVersions"].as_str() {
        None => false,
        Some("none") => true,
        Some(other) => return Err(format!("{name}: flexibleVersions {other} is not handled")),
    };
    let field = MessageSchemaField {
        name: names::field(name),
        ty: MessageSchemaFieldType::parse(string(json, "type")?),
        plain: present.before(tagged),
        tagged,
        tag: tag(&json["tag"]).ok_or_else(|| format!("{name}: the tag is not a number"))?,
        nullable: present.and(optional("nullableVersions")?),
        ignorable: json["ignorable"].as_bool().unwrap_or(false),
        default: match &json["default"] {
            Value::String(text) => text.clone(),
            Value::Null => String::new(),
            other => other.to_string(),
        },
        never_flexible,
    };
    let both = !field.tagged.is_empty() && !field.plain.is_empty();
    if both && matches!(field.ty, MessageSchemaFieldType::Struct(_)) && field.is_option() {
        return Err(format!(
            "{name}: a struct that may be null and is tagged later"
        ));
    }
    Ok(field)
}

/// A number, which is quoted in one schema; 0 if it is missing.
fn tag(json: &Value) -> Option<u32> {
    match json {
        Value::Null => Some(0),
        Value::String(text) => text.parse().ok(),
        number => number.as_u64().and_then(|tag| u32::try_from(tag).ok()),
    }
}

pub fn string<'a>(json: &'a Value, key: &str) -> Result<&'a str, String> {
    json[key]
        .as_str()
        .ok_or_else(|| format!("{key} is missing in {json}"))
}

pub fn list<'a>(json: &'a Value, key: &str) -> &'a [Value] {
    json[key].as_array().map_or(&[], Vec::as_slice)
}

/// Removes `//` comments, except in strings.
pub fn without_comments(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    for line in text.lines() {
        let mut in_string = false;
        let mut end = line.len();
        let bytes = line.as_bytes();
        for at in 0..bytes.len() {
            match bytes[at] {
                b'"' if at == 0 || bytes[at - 1] != b'\\' => in_string = !in_string,
                b'/' if !in_string && bytes.get(at + 1) == Some(&b'/') => {
                    end = at;
                    break;
                }
                _ => {}
            }
        }
        kept.push_str(&line[..end]);
        kept.push('\n');
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCHEMA: &str = r#"
        // A comment.
        { "apiKey": 7, "type": "request", "name": "KnockRequest", "listeners": ["zkBroker"],
          "validVersions": "1-4", "versionsIn39": "1-3", "flexibleVersions": "3+",  // Another.
          "fields": [
            { "name": "DoorIDs", "type": "[]Door", "versions": "0+", "fields": [
              { "name": "Url", "type": "string", "versions": "2-3", "default": "http://x" } ] },
            { "name": "Hard", "type": "bool", "versions": "2+", "taggedVersions": "4+", "tag": 1 }
          ] }"#;

    #[test]
    fn a_schema_is_normalised() {
        let message = parse(&serde_json::from_str(&without_comments(SCHEMA)).unwrap()).unwrap();
        assert_eq!((message.key, message.api_name()), (Some(7), "Knock"));
        assert_eq!(message.on_zookeeper_broker.high, 3);
        assert_eq!(message.flexible_from(), 3);
        let hard = &message.structs[0].fields[1];
        assert_eq!(hard.plain, MessageSchemaVersionRange { low: 2, high: 3 });
        assert_eq!(hard.tagged, MessageSchemaVersionRange { low: 4, high: 4 });
        let door = message.find("Door");
        assert_eq!(door.versions, message.versions);
        assert_eq!(door.fields[0].default, "http://x");
        assert_eq!(message.structs[0].fields[0].name, "door_ids");
    }
}
