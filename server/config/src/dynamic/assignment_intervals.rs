//! Keeps a dynamic `group.*.assignment.interval.ms` within the bounds in the broker's file. As in Kafka, a new value outside
//! of them is refused, and a stored one is clamped.

use controller::image::ConfigOverrides;

use crate::ServerConfig;

/// Checks the settings that differ from the stored ones.
pub(super) fn check(
    config: &ServerConfig,
    settings: &ConfigOverrides,
    stored: &ConfigOverrides,
) -> Result<(), String> {
    let mut new = settings.iter().filter(|it| stored.get(it.0) != Some(it.1));
    new.try_for_each(|(name, text)| match crossed_bound(config, name, text) {
        Some((relation, key)) => Err(format!("{name} must be {relation} than or equal to {key}")),
        None => Ok(()),
    })
}

/// The value of any setting that takes effect.
pub(super) fn clamped(config: &ServerConfig, name: &str, text: String) -> String {
    crossed_bound(config, name, &text)
        .map_or(text, |(_, key)| config.values.whole(&key).to_string())
}

/// The relation that the value should have to a bound, and the key of that bound.
fn crossed_bound(config: &ServerConfig, name: &str, text: &str) -> Option<(&'static str, String)> {
    let kind = name
        .strip_prefix("group.")?
        .strip_suffix(".assignment.interval.ms")
        .filter(|it| matches!(*it, "consumer" | "share" | "streams"))?;
    let value: i64 = text.trim().parse().ok()?;
    let [min, max] = ["min", "max"].map(|it| format!("group.{kind}.{it}.assignment.interval.ms"));
    if value < config.values.whole(&min) {
        Some(("greater", min))
    } else {
        (value > config.values.whole(&max)).then_some(("less", max))
    }
}
