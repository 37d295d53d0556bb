//! Warns of classes in `metric.reporters` on which other programs rely. The key has no effect: they are Java code.

use super::ValidatedConfigValues;

/// A warning for each such class.
pub(super) fn warnings(values: &ValidatedConfigValues) -> Vec<String> {
    let classes = values.words("metric.reporters");
    classes.iter().filter_map(|class| warning(class)).collect()
}

fn warning(class: &str) -> Option<String> {
    let consequence = if class.ends_with(".CruiseControlMetricsReporter") {
        "Cruise Control gets no samples from this broker, and the partitions that it leads are missing \
         in its load model"
    } else if class.starts_with("io.strimzi.kafka.metrics.") {
        "chiplog.http.listener with chiplog.metrics.names=reporter serves its series"
    } else {
        return None;
    };
    Some(format!(
        "metric.reporters: {class} is Java code, and is not run. {consequence}."
    ))
}
