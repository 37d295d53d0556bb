//! Reads and writes single elements, with the signatures that the array functions need.

use super::{WireDecoder, WireEncoder};
use crate::ids::Uuid;
use std::borrow::Cow;

pub(crate) fn read_i8(d: &mut WireDecoder<'_>, _version: i16) -> i8 {
    d.i8()
}

pub(crate) fn write_i8(value: &i8, e: &mut WireEncoder, _version: i16) {
    e.i8(*value);
}

pub(crate) fn read_i16(d: &mut WireDecoder<'_>, _version: i16) -> i16 {
    d.i16()
}

pub(crate) fn write_i16(value: &i16, e: &mut WireEncoder, _version: i16) {
    e.i16(*value);
}

pub(crate) fn read_i32(d: &mut WireDecoder<'_>, _version: i16) -> i32 {
    d.i32()
}

pub(crate) fn write_i32(value: &i32, e: &mut WireEncoder, _version: i16) {
    e.i32(*value);
}

pub(crate) fn read_i64(d: &mut WireDecoder<'_>, _version: i16) -> i64 {
    d.i64()
}

pub(crate) fn write_i64(value: &i64, e: &mut WireEncoder, _version: i16) {
    e.i64(*value);
}

pub(crate) fn read_uuid(d: &mut WireDecoder<'_>, _version: i16) -> Uuid {
    d.uuid()
}

pub(crate) fn write_uuid(value: &Uuid, e: &mut WireEncoder, _version: i16) {
    e.uuid(*value);
}

pub(crate) fn read_string<'a>(d: &mut WireDecoder<'a>, _version: i16) -> Cow<'a, str> {
    d.string()
}

#[expect(clippy::ptr_arg, reason = "the element of the array is a Cow")]
pub(crate) fn write_string(value: &Cow<'_, str>, e: &mut WireEncoder, _version: i16) {
    e.string(value);
}
