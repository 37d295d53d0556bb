//! Records of Confluent's serializers, damaged ones, and records and schemas at the limits.

use serde_json::Value;
use test_rng::Rng;

use crate::JsonText;
use crate::framing::Framed;
use crate::numbers::NumberKind;
use crate::schema::Schema;

const BYTES_MAX: usize = 4096;
const TREE: &str = r#"{"type":"record","name":"T","fields":[{"name":"t","type":"T"}]}"#;

struct Sample {
    schema_type: String,
    schema: String,
    references: Vec<String>,
    value: Vec<u8>,
    header: Option<Vec<u8>>,
    json: String,
}

fn samples() -> Vec<Sample> {
    let all: Value = serde_json::from_str(include_str!("../fixtures/confluent.json")).unwrap();
    let schemas = all["schemas"].as_array().unwrap();
    let text = |it: &Value| it.as_str().unwrap().to_owned();
    let bytes = |it: &Value| data_encoding::HEXLOWER.decode(it.as_str()?.as_bytes()).ok();
    let samples = all["records"].as_array().unwrap().iter().map(|record| {
        let (value, header) = (
            bytes(&record["value"]).unwrap(),
            bytes(&record["__value_schema_id"]),
        );
        // A GUID ends with the id, and a reference is the schema before.
        let at = usize::from(header.as_ref().map_or_else(|| value[4], |it| it[16])) - 1;
        Sample {
            schema_type: schemas[at]["schemaType"]
                .as_str()
                .unwrap_or("AVRO")
                .to_owned(),
            schema: text(&schemas[at]["schema"]),
            references: Vec::from_iter(
                schemas[at]
                    .get("references")
                    .map(|_| text(&schemas[at - 1]["schema"])),
            ),
            value,
            header,
            json: text(&record["json"]),
        }
    });
    samples.collect()
}

fn decode(schema_type: &str, schema: &str, payload: &[u8]) -> Result<JsonText, String> {
    let framed = Framed::find(payload, Some(&[0, 0, 0, 0, 1])).unwrap();
    Schema::parse(schema_type, schema, &[])?.decode(framed, BYTES_MAX)
}

fn protobuf(fields: &str, payload: &[u8]) -> Result<JsonText, String> {
    decode("PROTOBUF", &format!("message M {{ {fields} }}"), payload)
}

#[track_caller]
fn assert_fails(result: Result<JsonText, String>, cause: &str) {
    assert!(
        result.as_ref().is_err_and(|it| it.contains(cause)),
        "{result:?}"
    );
}

#[test]
fn records_of_confluent_serializers_are_decoded_up_to_any_limit() {
    for sample in samples() {
        let schema =
            Schema::parse(&sample.schema_type, &sample.schema, &sample.references).unwrap();
        let framed = Framed::find(&sample.value, sample.header.as_deref()).unwrap();
        for bytes_max in (0..=sample.json.len()).rev() {
            let json = schema.decode(framed, bytes_max).unwrap();
            assert_eq!(
                json.text,
                sample.json[..sample.json.floor_char_boundary(bytes_max)]
            );
            assert_eq!(json.is_truncated, bytes_max < sample.json.len());
        }
    }
}

fn seeds() -> std::ops::Range<u64> {
    test_rng::seeds(100, 100)
}

fn damaged(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut below = |end: usize| rng.below(end);
    let mut bytes = bytes.to_vec();
    for _ in 0..=below(3) {
        let [from, to] = [(); 2].map(|()| {
            let start = below(bytes.len() + 1);
            start..bytes.len().min(start + below(12))
        });
        let new = match below(3) {
            0 => bytes[from].to_vec(),
            1 => to.clone().map(|_| below(256) as u8).collect(),
            _ => vec![0xff; below(10)],
        };
        bytes.splice(to, new);
    }
    bytes
}

#[test]
fn damaged_records_and_schemas_give_json_or_an_error() {
    for sample in samples() {
        let parse = |text: &str| Schema::parse(&sample.schema_type, text, &sample.references);
        let sound = parse(&sample.schema).unwrap();
        for seed in seeds() {
            let rng = &mut Rng::new(seed);
            let schema = parse(&String::from_utf8_lossy(&damaged(
                sample.schema.as_bytes(),
                rng,
            )));
            for _ in 0..20 {
                if let Some(framed) =
                    Framed::find(&damaged(&sample.value, rng), sample.header.as_deref())
                    && let Ok(json) = schema.as_ref().unwrap_or(&sound).decode(framed, BYTES_MAX)
                {
                    let is_json = serde_json::from_str::<serde::de::IgnoredAny>(&json.text).is_ok();
                    assert!(is_json || json.is_truncated, "seed {seed}: {json:?}");
                }
            }
        }
    }
}

#[test]
fn a_damaged_proto2_file_is_parsed_or_has_a_cause() {
    let text = r#"syntax="proto2";import public "a";option (a.b).c={d:[1f,<e:-inf>]};message M{
        required int64 a=1[default=-9223372036854775808];optional bytes b=2[default='\xff\377é\u00e9'"x"];
        oneof o{group G=3{optional E e=1[default=A];}}map<int32,.M>_m_=0x4;reserved 5 to 07,8;reserved "r";
        extensions 9 to max[(a)=.5e3];extend M{optional float f=9[default=-nan];}/*c*/}//d
        enum E{A=-2147483648[(a)=1];reserved 1 to max;}service S{rpc R(stream M)returns(M){option a=b;}}"#;
    assert_eq!(Schema::parse("PROTOBUF", text, &[]).err(), None);
    for seed in seeds() {
        let text = damaged(text.as_bytes(), &mut Rng::new(seed));
        if let Err(cause) = Schema::parse("PROTOBUF", &String::from_utf8_lossy(&text), &[]) {
            assert!(
                cause.starts_with("line ") || cause.ends_with("has no end"),
                "seed {seed}: {cause}"
            );
        }
    }
}

#[test]
fn rarer_forms_of_avro_are_decoded() {
    let longest = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    for (schema, payload, json) in [
        (
            r#"{"type":"array","items":"int"}"#,
            &b"\x03\x04\x02\x04\x02\x06\0"[..],
            "[1,2,3]",
        ),
        (
            r#"{"type":"long","logicalType":"timestamp-millis"}"#,
            longest,
            "9223372036854775807",
        ),
        (
            r#"{"type":"bytes","logicalType":"big-decimal"}"#,
            b"\x06\x02\x7b\x03",
            "123e2",
        ),
        (
            r#"{"type":"record","name":"A","fields":[{"name":"f","type":"int","default":null}]}"#,
            b"\x02",
            r#"{"f":1}"#,
        ),
    ] {
        assert_eq!(decode("AVRO", schema, payload).unwrap().text, json);
    }
    assert!(
        decode("AVRO", r#"{"type":"array","items":"null"}"#, longest)
            .unwrap()
            .is_truncated
    );
    assert_fails(decode("AVRO", r#""string""#, longest), "ends inside");
    assert_fails(decode("AVRO", r#""int""#, b"\0\0"), "goes on after");
}

#[test]
fn rarer_forms_of_protobuf_are_decoded() {
    let map = "repeated E e = 1; message E { option map_entry = true; optional bool key = 1; optional int32 value = 2; }";
    for (fields, payload, json) in [
        (
            "optional group G = 1 { optional int32 a = 2; }",
            &b"\x0b\x10\x05\x0c"[..],
            r#"{"g":{"a":5}}"#,
        ),
        (
            "optional M m = 1;",
            b"\x0a\x02\x10\x01\x0a\x02\x18\x02",
            r#"{"m":{"2":1,"3":2}}"#,
        ),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            b"\x10\x01\x08\x02\x08\x03",
            r#"{"a":3}"#,
        ),
        (
            "repeated int32 a = 1;",
            b"\x08\x01\x0a\x02\x02\x03",
            r#"{"a":[1,2,3]}"#,
        ),
        (
            "optional absent.Type a = 1;",
            b"\x0a\x02ab",
            r#"{"a":"YWI="}"#,
        ),
        (
            "optional .confluent.type.Decimal a = 1 [(confluent.field_meta) = { params: [{ key: 'scale' }] }];",
            b"\x0a\x05\x0a\x01\x7b\x18\x02",
            r#"{"a":1.23}"#,
        ),
        (map, b"\x0a\x02\x10\x07", r#"{"e":{"false":7}}"#),
    ] {
        assert_eq!(protobuf(fields, payload).unwrap().text, json);
    }
    assert_fails(
        protobuf("optional string a = 1;", b"\x08\x01"),
        "field a has another type",
    );
    assert_fails(protobuf("", &b"\x08\x01".repeat(200_001)), "200000 fields");
}

/// A thread of the console has 2 MiB.
#[test]
fn deep_records_end_within_half_a_stack() {
    let nested = |prefixes: &[&[u8]]| {
        prefixes
            .iter()
            .cycle()
            .take(3000)
            .fold(Vec::new(), |inner, prefix| {
                let mut outer = prefix.to_vec();
                prost::encoding::encode_varint(inner.len() as u64, &mut outer);
                [outer, inner].concat()
            })
    };
    let thread = std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(move || {
            for result in [
                decode("AVRO", TREE, b""),
                protobuf("optional M m = 1;", &nested(&[b"\x0a"])),
                protobuf(
                    "optional google.protobuf.Value v = 1;",
                    &nested(&[b"\x32", b"\x0a"]),
                ),
                protobuf(
                    "optional google.protobuf.Any a = 1;",
                    &nested(&[b"\x0a\x01M\x12", b"\x0a"]),
                ),
                protobuf(
                    "optional google.protobuf.Struct s = 5;",
                    &nested(&[b"\x12", b"\x0a", b"\x2a"]),
                ),
                protobuf("", &[0x0b; 100_000]),
            ] {
                assert_fails(result, "levels deep");
            }
            assert_fails(decode("JSON", "", &[b'['; 100_000]), "EOF");
        });
    thread.unwrap().join().unwrap();
}

#[test]
fn large_schemas_are_parsed_or_refused() {
    let many = |text: &str| text.repeat(10_000);
    assert_fails(decode("AVRO", &many("["), b""), "recursion limit");
    assert_fails(decode("AVRO", r#"[["null"]]"#, b""), "a union as a branch");
    assert_fails(
        decode("AVRO", &TREE.replace('T', &many("T")), b""),
        "512 bytes",
    );
    assert_fails(protobuf(&many("message M {"), b""), "nest");
    assert_fails(protobuf(&many("oneof o { group G = 1 {"), b""), "nest");
    assert_fails(
        protobuf(&format!("extend {}a {{}}", many("a . ")), b""),
        "512 bytes",
    );
    assert_fails(protobuf(&many(";;;;;;"), b""), "punctuation");
    assert_fails(protobuf("/*\n*/\n?", b""), "line 3");
    for fields in [
        many("/* /* */"),
        "extensions 5 [a = { b: [']'] }];".to_owned(),
        format!("option a = '{0}'; // {0}\n", many("ééééé")),
        format!("option (a) = {{ {} {} }};", many("a {"), many("}")),
    ] {
        assert_eq!(protobuf(&fields, b"").unwrap().text, "{}");
    }
}

#[test]
fn the_size_of_a_number_gives_its_type() {
    let text = |kind: NumberKind, bytes: &[u8]| {
        kind.decode(bytes)
            .map(|it| format!("{} {}", it.0, it.1.text))
    };
    assert_eq!(text(NumberKind::Integer, &[0xff; 8]).unwrap(), "int64 -1");
    assert_eq!(
        text(NumberKind::Float, &0.1_f32.to_be_bytes()).unwrap(),
        "float 0.1"
    );
    assert!(
        text(NumberKind::Uuid, &[1; 16])
            .unwrap()
            .starts_with("UUID \"01010101-0101-")
    );
    assert!(text(NumberKind::Integer, &[0; 3]).is_err());
}
