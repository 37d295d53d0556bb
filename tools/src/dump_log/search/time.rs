//! Parses the times of a search, which may lack their seconds or their time of day.

use chrono::DateTime;

/// The day, minute, second or millisecond that a text names, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub first_ms: i64,
    pub last_ms: i64,
}

/// Takes RFC 3339 with fewer parts, or a number of milliseconds. A time without a zone is UTC, as in the other tools.
pub fn parse(text: &str) -> Result<Period, &'static str> {
    const EXPECTED: &str = "expected a time such as 2026-01-31, 2026-01-31T14:02 or \
                            2026-01-31T14:02:03.004+01:00, or milliseconds since 1970";
    // As milliseconds, these are in early 1970, and a search would silently match everything or nothing.
    if let Ok(1_000_000_000..10_000_000_000i64) = text.parse() {
        return Err("this looks like seconds since 1970; append 000 for milliseconds");
    }
    if let Ok(first_ms @ 0..) = text.parse() {
        return Ok(Period {
            first_ms,
            last_ms: first_ms,
        });
    }
    let (date, rest) = text.split_at_checked(10).ok_or(EXPECTED)?;
    let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z']).unwrap_or(rest.len()));
    let (missing, millis) = match time.len() {
        0 => ("T00:00:00", 86_400_000),
        6 => (":00", 60_000),
        9 => ("", 1000),
        _ => ("", 1),
    };
    let zone = if zone.is_empty() { "Z" } else { zone };
    let first = DateTime::parse_from_rfc3339(&[date, time, missing, zone].concat());
    let first_ms = first.map_err(|_| EXPECTED)?.timestamp_millis();
    Ok(Period {
        first_ms,
        last_ms: first_ms + millis - 1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_lasts_as_long_as_its_smallest_part() {
        for (text, first_ms, last_ms) in [
            ("1970-01-02", 86_400_000, 172_799_999),
            ("1970-01-01T00:02", 120_000, 179_999),
            ("1970-01-01 01:02+01:00", 120_000, 179_999),
            ("1970-01-01T00:00:03Z", 3000, 3999),
            ("1970-01-01T00:00:03.004", 3004, 3004),
            ("17", 17, 17),
        ] {
            assert_eq!(parse(text), Ok(Period { first_ms, last_ms }), "{text}");
        }
        for wrong in [
            "",
            "14:02",
            "-1",
            "1769868123",
            "1970-13-01",
            "1970-01-01T24:00",
            "1970-01-0é",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
