//! Names the command that turns a feature on, when a client is refused because it is off. Clients show their own text
//! for the error, and often to someone who cannot change the cluster.

use controller::image::METADATA_VERSION;
use controller::record_codec::CORDONS_LEVEL_MIN;
use controller::{ApiError, cordons};

use super::rate_limit::LineLimit;

/// Logs the refusal of `what`, which needs at least this level of a feature.
pub fn log_refusal(what: &str, feature: &str, level: i16) {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due(what) {
        tracing::warn!("refused {what}, because {}{more}", remedy(feature, level));
    }
}

/// The cause and the command, for a line with more details.
pub fn remedy(feature: &str, level: i16) -> String {
    format!("the feature is off: run `chiplog features upgrade --feature {feature}={level}`")
}

/// Logs the refusal of a change of settings, if the cause is that the cluster cannot cordon directories yet.
pub fn log_cordon(error: &ApiError) {
    if cordons::needs_higher_level(error) {
        log_refusal(
            "to cordon a log directory",
            METADATA_VERSION,
            CORDONS_LEVEL_MIN,
        );
    }
}
