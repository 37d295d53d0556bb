//! Formats numbers for readers.

/// A count with commas between thousands: 1,234,567.
pub(super) fn grouped(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A measured value with at least three significant digits: 0.0123, 1.23, 123, 12,345.
pub(super) fn figure(value: f64) -> String {
    const DECIMALS_MAX: f64 = 6.0;
    if !value.is_finite() {
        return "-".to_owned();
    }
    let sign = if value < 0.0 { "-" } else { "" };
    match value.abs() {
        0.0 => "0".to_owned(),
        size if size >= 99.95 => format!("{sign}{}", grouped(size.round() as u64)),
        size => {
            // 9.996 is rounded to the next power of ten, and needs a decimal less.
            let decimals = (2.0 - (size * 1.0005).log10().floor()).min(DECIMALS_MAX) as usize;
            format!("{value:.decimals$}")
        }
    }
}

/// A round value on an axis: 0.05, 20, 1.5k, 2M.
pub(super) fn compact(value: f64) -> String {
    let mut units = [(1e9, "G"), (1e6, "M"), (1e3, "k")].into_iter();
    let (size, unit) = (units.find(|(size, _)| value.abs() >= *size)).unwrap_or((1.0, ""));
    // The sum turns -0 into 0.
    format!("{}{unit}", (value / size * 1e6).round() / 1e6 + 0.0)
}

/// A quantile as a percentile with the decimals that it needs: 50%, 99.9%, 99.9987%.
pub(super) fn percentile(quantile: f64) -> String {
    let decimals = (-(1.0 - quantile).log10()).floor().clamp(0.0, 9.0) as usize;
    let digits = format!("{:.decimals$}", quantile * 100.0);
    match digits.contains('.') {
        true => format!("{}%", digits.trim_end_matches('0').trim_end_matches('.')),
        false => format!("{digits}%"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_digits_that_a_reader_needs() {
        let values = [0.0, 0.012345, 1.0, 9.996, 99.97, 999.6, 1234567.4, -2.5];
        let expected = "0 0.0123 1.00 10.0 100 1,000 1,234,567 -2.50";
        assert_eq!(values.map(figure).join(" "), expected);
        let values = [-0.0, 0.1 + 0.2, 500.0, 1500.0, 2e6];
        assert_eq!(values.map(compact).join(" "), "0 0.3 500 1.5k 2M");
        let quantiles = [0.0, 0.5, 0.9, 0.999, 0.999_987_4];
        let expected = "0% 50% 90% 99.9% 99.9987%";
        assert_eq!(quantiles.map(percentile).join(" "), expected);
    }
}
