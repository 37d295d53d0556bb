//! The text of subjects, and the rules that map it to a user name.

use data_encoding::HEXLOWER;

use super::super::distinguished_name::X500Name;
use super::*;

fn name(hexadecimal: &str) -> X500Name {
    X500Name::parse(&HEXLOWER.decode(hexadecimal.as_bytes()).unwrap()).unwrap()
}

fn mapped(rules: &str, subject: &str) -> Result<String, SslPrincipalMappingError> {
    SslPrincipalMapper::parse(rules).unwrap().name(subject)
}

#[test]
fn names_are_printed_as_by_java() {
    for [der, expected] in rows(include_str!("../../../samples/tls/names.txt")) {
        let percent = |char| match char {
            ..' ' => format!("%{:02x}", u32::from(char)),
            _ => char.to_string(),
        };
        let text: String = name(der).text.chars().map(percent).collect();
        assert_eq!(format!("[{text}]"), expected);
    }
}

#[test]
fn invalid_strings_keep_their_bytes() {
    assert_eq!(name("300c310a300806035504030c01fc").text, "CN=#0c01fc");
    assert_eq!(name("300c310a300806035504031e0161").text, "CN=#1e0161");
}

#[test]
fn identifiers_are_short_and_have_one_encoding() {
    let element = |tag: u8, content: &[u8]| {
        let length = u16::try_from(content.len()).unwrap().to_be_bytes();
        [&[tag, 0x82], &length[..], content].concat()
    };
    let text = |kind: &[u8]| {
        let attribute = element(0x30, &[element(0x06, kind), element(0x0c, b"a")].concat());
        X500Name::parse(&element(0x30, &element(0x31, &attribute))).map(|name| name.text)
    };
    assert_eq!(text(b"\x55\x04\x03").as_deref(), Some("CN=a"));
    assert!(text(b"\x55\x81\x80\x03").is_some_and(|it| it.starts_with("2.5.16387=#")));
    let long = [&[0x55][..], &[0xff; 255], &[0x01]].concat();
    for kind in [&b""[..], b"\x55\x04\x80\x03", b"\x55\x04\x83", &long] {
        assert_eq!(text(kind), None, "{kind:?}");
    }
}

#[test]
fn rules_give_the_names_that_kafka_gives() {
    for [rules, subject, expected] in rows(include_str!("../../../samples/tls/rules.txt")) {
        let outcome = match SslPrincipalMapper::parse(rules).map(|it| it.name(subject)) {
            Ok(Ok(name)) => format!("[{name}]"),
            Ok(Err(SslPrincipalMappingError::NoRule(_))) => "no rule".to_owned(),
            Ok(Err(other)) => other.to_string(),
            Err(_) => "invalid".to_owned(),
        };
        assert_eq!(outcome, expected, "{rules} {subject}");
    }
}

#[test]
fn later_rules_are_not_tried_if_one_could_match_in_java() {
    let long = format!("CN={}", "a".repeat(5000));
    for (pattern, subject, expected) in [
        (
            r"CN=(\p{L}+)",
            "CN=Müller",
            r"\p{L} is supported only for text in ASCII",
        ),
        ("(?iu)CN=(MÜLLER)", "CN=Müller", "the flag u"),
        (
            "CN=(.*)",
            "CN=a\nb",
            r"the subject CN=a\nb: it has a line break",
        ),
        ("CN=(.*)", &long, "aaa...: it is longer than 4096 bytes"),
        ("CN=(?!b)(a|aa)+(?!c)b", &long[..200], "rule 1 of"),
    ] {
        assert_fails(
            mapped(&format!("RULE:{pattern}/$1/,DEFAULT"), subject),
            expected,
        );
    }
    assert_eq!(
        mapped(r"RULE:CN=(\p{L}+)/$1/", "CN=Miller").unwrap(),
        "Miller"
    );
}

#[test]
fn only_the_most_specific_common_name_counts() {
    // CN=a, then a CN that is a number.
    let subject = name("3018310a300806035504030c0161310a30080603550403020105");
    assert_eq!(subject.common_name, None);
}

#[test]
fn case_and_surrounding_control_characters_do_not_distinguish_names() {
    // CN=SS, and CN=ß with a tab.
    let upper = name("300d310b300906035504030c025353");
    assert!(upper.is_same(&name("300e310c300a06035504030c03c39f09")));
}
