//! Generates second versions of some requests, whose arrays stay in the frame, because clients may
//! send millions of elements.
//!
//! Only structs that contain arrays are generated again; the others are shared.

use std::fmt::Write;

use super::super::schema::{MessageSchema, MessageSchemaFieldType, MessageSchemaStruct};
use super::field::rust_type;
use super::read::emit_read;
use super::{describe_field, layout_of};

/// The requests whose number of elements is not limited.
const LEFT_IN_FRAME: [&str; 13] = [
    "AlterConfigsRequest",
    "CreatePartitionsRequest",
    "CreateTopicsRequest",
    "DeleteRecordsRequest",
    "DeleteTopicsRequest",
    "DescribeConfigsRequest",
    "FetchRequest",
    "FindCoordinatorRequest",
    "IncrementalAlterConfigsRequest",
    "ListOffsetsRequest",
    "MetadataRequest",
    "OffsetForLeaderEpochRequest",
    "ProduceRequest",
];

/// Generates the module `in_frame` of a request, if it is one of these.
pub fn emit_in_frame(out: &mut String, message: &MessageSchema) {
    if !LEFT_IN_FRAME.contains(&message.structs[0].name.as_str()) {
        return;
    }
    out.push_str(
        "\n/// The request, its arrays left in the frame: to hold one costs no memory.
pub mod in_frame {\nuse super::*;\nuse crate::wire::LazilyDecodedWireArray;\n",
    );
    let structs = message.structs.iter().enumerate();
    for (at, s) in structs.filter(|(_, s)| holds_arrays(message, s)) {
        emit_struct(out, message, s, at == 0);
    }
    out.push_str("}\n");
}

fn holds_arrays(message: &MessageSchema, s: &MessageSchemaStruct) -> bool {
    s.fields.iter().any(|field| match &field.ty {
        MessageSchemaFieldType::Array(_) => true,
        MessageSchemaFieldType::Struct(name) => holds_arrays(message, message.find(name)),
        _ => false,
    })
}

fn emit_struct(
    out: &mut String,
    message: &MessageSchema,
    s: &MessageSchemaStruct,
    is_message: bool,
) {
    let name = &s.name;
    write!(
        out,
        "\n/// [`super::{name}`], its arrays left in the frame.
#[derive(Clone, Debug)]\npub struct {name}<'a> {{\n"
    )
    .unwrap();
    for field in &s.fields {
        let mut ty = rust_type(message, field);
        if let MessageSchemaFieldType::Array(element) = &field.ty {
            ty = ty.replace("Vec<", "LazilyDecodedWireArray<'a, ");
            if let MessageSchemaFieldType::Struct(inner) = &**element
                && holds_arrays(message, message.find(inner))
                && !ty.contains(&format!("{inner}<'a>"))
            {
                ty = ty.replace(inner.as_str(), &format!("{inner}<'a>"));
            }
        }
        writeln!(out, "/// {}", describe_field(field)).unwrap();
        writeln!(out, "pub {}: {ty},", field.name).unwrap();
    }
    writeln!(out, "}}\n\nimpl<'a> {name}<'a> {{").unwrap();
    if is_message {
        write!(
            out,
            "/// Reads a message of this version.
pub fn decode(d: &mut WireDecoder<'a>, version: i16) -> Result<Self, DecodeError> {{
if !(super::{name}::VERSION_MIN..=super::{name}::VERSION_MAX).contains(&version) {{
return Err(DecodeError::UnsupportedVersion(version));
}}
d.set_layout({});
let message = Self::read(d, version);
d.finish(message)
}}
",
            layout_of(message)
        )
        .unwrap();
    }
    let mut read = String::new();
    emit_read(&mut read, message, s, "<'a>");
    let read = read
        .replace("d.array(", "d.elements(")
        .replace("d.nullable_array(", "d.nullable_elements(")
        .replace("Vec::new()", "LazilyDecodedWireArray::empty()");
    out.push_str(&read);
    out.push_str("}\n");
}
