//! Durations and sizes as people write them: `100ms`, `1.5 s`, `1KiB`, `2GB`.

use crate::clock::Nanos;

const DURATION_UNITS: &[(&str, u64)] = &[
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("min", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

const SIZE_UNITS: &[(&str, u64)] = &[
    ("B", 1),
    ("kB", 1_000),
    ("KiB", 1 << 10),
    ("MB", 1_000_000),
    ("MiB", 1 << 20),
    ("GB", 1_000_000_000),
    ("GiB", 1 << 30),
    ("TB", 1_000_000_000_000),
    ("TiB", 1 << 40),
];

/// Parses a duration. Only zero needs no unit.
pub fn parse_duration(text: &str) -> Result<Nanos, String> {
    let nanos = match text.trim() {
        "0" => Some(0),
        text => with_unit(text, DURATION_UNITS, str::eq),
    };
    nanos.map(Nanos).ok_or_else(|| {
        format!("{text:?} is not a duration: write a number and us, ms, s, min or h, as in \"30s\"")
    })
}

/// Parses a duration into seconds. A number without a unit is seconds.
pub fn parse_seconds(text: &str) -> Result<f64, String> {
    let plain = text.parse::<f64>();
    plain.or_else(|_| parse_duration(text).map(Nanos::seconds))
}

/// Parses a size in bytes. The case of its unit does not matter.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let bytes = text.parse().ok();
    let bytes = bytes.or_else(|| with_unit(text, SIZE_UNITS, str::eq_ignore_ascii_case));
    bytes.ok_or_else(|| {
        format!(
            "{text:?} is not a size: write a number and B, kB, KiB, MB, MiB, GB, GiB, TB or TiB, \
             as in \"1KiB\""
        )
    })
}

/// Writes a duration in the largest unit that gives a whole number.
pub fn duration_text(duration: Nanos) -> String {
    match duration.0 {
        0 => "0s".to_owned(),
        nanos => in_whole_units(nanos, DURATION_UNITS)
            .unwrap_or_else(|| format!("{}us", nanos as f64 / 1e3)),
    }
}

/// Writes a size in the largest unit that gives a whole number.
pub fn size_text(bytes: u64) -> String {
    let text = in_whole_units(bytes, SIZE_UNITS).filter(|_| bytes > 0);
    text.unwrap_or_else(|| "0B".to_owned())
}

fn with_unit(text: &str, units: &[(&str, u64)], is_same: fn(&str, &str) -> bool) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !matches!(c, '0'..='9' | '.' | '_'))?);
    let (_, factor) = units.iter().find(|(name, _)| is_same(name, unit.trim()))?;
    let value = number.replace('_', "").parse::<f64>().ok()? * *factor as f64;
    // The conversion saturates, and the limit of each key then rejects the value.
    Some(value.round() as u64)
}

fn in_whole_units(value: u64, units: &[(&str, u64)]) -> Option<String> {
    let mut largest_first = units.iter().rev();
    let (name, factor) = largest_first.find(|(_, factor)| value.is_multiple_of(*factor))?;
    Some(format!("{}{name}", value / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit() {
        for (text, nanos) in [
            ("0", 0),
            ("250us", 250_000),
            (" 1.5 s ", 1_500_000_000),
            ("5m", 300_000_000_000),
            ("99999999999999999999999h", u64::MAX),
        ] {
            assert_eq!(parse_duration(text), Ok(Nanos(nanos)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1e3s", "1.2.3s", "5M", "1m30s", "5é"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_decimal_or_binary() {
        for (text, bytes) in [
            ("100", 100),
            ("1KB", 1000),
            ("1 kib", 1024),
            ("0.5MiB", 1 << 19),
            ("1_000GB", 1_000_000_000_000),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "1k", "1.5", "-1", "KiB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn written_values_are_read_again() {
        for value in [0, 1, 1000, 1024, 8196, 1 << 30, 900_000_000_000] {
            assert_eq!(parse_size(&size_text(value)), Ok(value));
            let duration = Nanos(value);
            assert_eq!(parse_duration(&duration_text(duration)), Ok(duration));
        }
        assert_eq!(duration_text(Nanos(900_000_000_000)), "15min");
        assert_eq!(size_text(131_072), "128KiB");
    }

    #[test]
    fn seconds_may_have_a_unit() {
        for text in ["1.5", "1.5s", "1500ms"] {
            assert_eq!(parse_seconds(text), Ok(1.5), "{text}");
        }
        assert!(parse_seconds("1 day").is_err());
    }
}
