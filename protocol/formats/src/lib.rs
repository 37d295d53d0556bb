//! Turns the keys and values of records into JSON: Avro, Protobuf, numbers, and the records of internal topics.
//!
//! Any producer chooses records and schemas, and the node ends at a panic or a stack overflow. A few bytes can
//! stand for a value of any size or depth, so Avro and Protobuf are written to `json_writer` while they are read,
//! which ends them at its limits.
//!
//! Must not know where schemas come from. Invariant: the time for a record is about linear in its size plus that
//! of the JSON that is returned.

mod avro;
pub mod decoder;
pub mod framing;
pub mod internal;
mod json_writer;
mod logical_types;
pub mod numbers;
mod protobuf;
pub mod schema;
#[cfg(test)]
mod tests;
mod wire;

pub use json_writer::JsonText;
