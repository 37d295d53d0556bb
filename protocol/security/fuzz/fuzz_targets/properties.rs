//! Properties files in any encoding. What was read is written and read again.

#![no_main]

use libfuzzer_sys::fuzz_target;
use security::properties_file::PropertiesFile;
use text::properties;

fuzz_target!(|input: &[u8]| {
    let Ok(pairs) = properties::parse(input) else {
        return;
    };
    let lines = pairs.iter();
    let lines = lines.map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value)));
    let again = properties::parse(lines.collect::<String>().as_bytes());
    assert_eq!(again.as_ref(), Ok(&pairs));

    let file = PropertiesFile::parse(input, |_| false).expect("it is valid");
    assert!(file.values.keys().all(|key| pairs.contains_key(key)));
    assert!(file.values.len() == pairs.len() || !file.warnings.is_empty());
});

fn escaped(text: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(letter) if letter.is_ascii_alphanumeric() => char::from(letter).to_string(),
        _ => format!(r"\u{unit:04x}"),
    };
    text.encode_utf16().map(unit).collect()
}
