//! The type, default and versions of a field, which several generated functions need.

use super::super::schema::{
    MessageSchema, MessageSchemaField, MessageSchemaFieldType, MessageSchemaVersionRange,
};
use super::borrows;

pub fn rust_type(message: &MessageSchema, field: &MessageSchemaField) -> String {
    let ty = element_type(message, &field.ty);
    if field.is_option() {
        format!("Option<{ty}>")
    } else {
        ty
    }
}

fn element_type(message: &MessageSchema, ty: &MessageSchemaFieldType) -> String {
    match ty {
        MessageSchemaFieldType::Bool => "bool".to_owned(),
        MessageSchemaFieldType::Uuid => "Uuid".to_owned(),
        MessageSchemaFieldType::String => "Cow<'a, str>".to_owned(),
        MessageSchemaFieldType::Bytes => "Cow<'a, [u8]>".to_owned(),
        MessageSchemaFieldType::Records => "Records<'a>".to_owned(),
        MessageSchemaFieldType::Array(element) => {
            format!("Vec<{}>", element_type(message, element))
        }
        MessageSchemaFieldType::Struct(name) if borrows(message, message.find(name)) => {
            format!("{name}<'a>")
        }
        MessageSchemaFieldType::Struct(name) => name.clone(),
        number => number_name(number).to_owned(),
    }
}

/// The name of a fixed-width type in Rust, and of the functions that encode and decode it.
pub fn number_name(ty: &MessageSchemaFieldType) -> &'static str {
    match ty {
        MessageSchemaFieldType::Bool => "bool",
        MessageSchemaFieldType::I8 => "i8",
        MessageSchemaFieldType::I16 => "i16",
        MessageSchemaFieldType::U16 => "u16",
        MessageSchemaFieldType::I32 => "i32",
        MessageSchemaFieldType::I64 => "i64",
        MessageSchemaFieldType::F64 => "f64",
        MessageSchemaFieldType::Uuid => "uuid",
        other => panic!("{other:?} has no fixed width"),
    }
}

pub fn default_of(field: &MessageSchemaField) -> String {
    if field.defaults_to_null() {
        return "None".to_owned();
    }
    let text = field.default.as_str();
    let value = match &field.ty {
        MessageSchemaFieldType::Bool => if text == "true" { "true" } else { "false" }.to_owned(),
        MessageSchemaFieldType::F64 => {
            format!("{}_f64", if text.is_empty() { "0.0" } else { text })
        }
        MessageSchemaFieldType::String => format!("Cow::Borrowed({text:?})"),
        MessageSchemaFieldType::Bytes => "Cow::default()".to_owned(),
        MessageSchemaFieldType::Array(_) => "Vec::new()".to_owned(),
        MessageSchemaFieldType::Struct(name) => format!("{name}::default()"),
        MessageSchemaFieldType::Uuid if text.is_empty() => "Uuid::ZERO".to_owned(),
        MessageSchemaFieldType::Uuid | MessageSchemaFieldType::Records => {
            panic!("{}: default {text} is not handled", field.name)
        }
        _ if text.is_empty() => "0".to_owned(),
        _ => text.to_owned(),
    };
    if field.is_option() {
        format!("Some({value})")
    } else {
        value
    }
}

/// Whether the schema's default is that of Rust's `Default`.
pub fn has_rust_default(field: &MessageSchemaField) -> bool {
    match field.default.as_str() {
        _ if field.is_option() => field.defaults_to_null(),
        "" | "0" | "false" => true,
        _ => false,
    }
}

/// An expression that is true if the field differs from its default.
pub fn differs_from_default(field: &MessageSchemaField) -> String {
    let it = format!("self.{}", field.name);
    let empty = matches!(
        field.ty,
        MessageSchemaFieldType::String
            | MessageSchemaFieldType::Bytes
            | MessageSchemaFieldType::Array(_)
    ) && field.default.is_empty();
    match &field.ty {
        _ if field.defaults_to_null() => format!("{it}.is_some()"),
        _ if empty && field.is_option() => {
            format!("{it}.as_ref().is_none_or(|value| !value.is_empty())")
        }
        _ if empty => format!("!{it}.is_empty()"),
        MessageSchemaFieldType::Bool if field.default == "true" => format!("!{it}"),
        MessageSchemaFieldType::Bool => it,
        _ => format!("{it} != {}", default_of(field)),
    }
}

/// The condition for `version` being in `versions`; `None` if it always is.
pub fn condition(
    versions: MessageSchemaVersionRange,
    possible: MessageSchemaVersionRange,
) -> Option<String> {
    match (versions.low > possible.low, versions.high < possible.high) {
        (false, false) => None,
        (true, false) => Some(format!("version >= {}", versions.low)),
        (false, true) => Some(format!("version <= {}", versions.high)),
        (true, true) if versions.low == versions.high => {
            Some(format!("version == {}", versions.low))
        }
        (true, true) => Some(format!(
            "({}..={}).contains(&version)",
            versions.low, versions.high
        )),
    }
}

/// The condition for `version` not being in `versions`; `None` if it always is.
pub fn outside(
    versions: MessageSchemaVersionRange,
    possible: MessageSchemaVersionRange,
) -> Option<String> {
    match (versions.low > possible.low, versions.high < possible.high) {
        (false, false) => None,
        (true, false) => Some(format!("version < {}", versions.low)),
        (false, true) => Some(format!("version > {}", versions.high)),
        (true, true) => Some(format!(
            "!({}..={}).contains(&version)",
            versions.low, versions.high
        )),
    }
}

/// Whether the field can be null in a version that has it.
pub fn can_be_null(field: &MessageSchemaField) -> bool {
    let either = |versions: MessageSchemaVersionRange| !field.nullable.and(versions).is_empty();
    either(field.plain) || either(field.tagged)
}

/// Whether the code uses the variable `version`, and not only a field whose name contains the word.
pub fn uses_version(body: &str) -> bool {
    [
        "version >=",
        "version <=",
        "version ==",
        "version <",
        "version >",
        "&version",
        "version, ",
        "version)",
    ]
    .iter()
    .any(|found| {
        body.match_indices(found)
            .any(|(at, _)| at == 0 || !matches!(body.as_bytes()[at - 1], b'_' | b'.' | b'a'..=b'z'))
    })
}
