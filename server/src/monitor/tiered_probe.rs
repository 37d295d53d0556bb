//! The text of the probe `/tiering`: the partitions with segments that are not copied, by reason, and their errors.

use logging::text::one_line;
use status::{CopyWait, NodeStatus, TieredPartition};

use super::NodeHealthAndMetricsSource;

/// The partitions that are named for each reason.
const NAMES_MAX: usize = 100;

impl NodeHealthAndMetricsSource {
    pub(super) fn tiering_report(&self) -> Result<String, String> {
        self.readiness()
            .map_err(|it| format!("not tiering: {it}"))?;
        if self.config.tiering.is_none() {
            return Ok("tiering is off on this node".to_owned());
        }
        report(
            &self
                .tiered_partitions(None)
                .map_err(|it| format!("not tiering: {it}"))?,
        )
    }
}

fn report(led: &[TieredPartition]) -> Result<String, String> {
    let mut text = "tiering".to_owned();
    for wait in CopyWait::ALL {
        let waiting: Vec<_> = led.iter().filter(|it| it.wait == Some(wait)).collect();
        text += &names(wait.text(), &waiting);
        let segments: usize = waiting.iter().map(|it| it.uncopied.closed_segments).sum();
        if segments > 0 {
            let bytes: u64 = waiting.iter().map(|it| it.uncopied.closed_bytes).sum();
            let age = waiting.iter().filter_map(|it| it.age).max();
            let seconds = age.unwrap_or_default().as_secs();
            text += &format!("\n  segments: {segments}, bytes: {bytes}, oldest: {seconds} s");
        }
    }
    let errors = [
        errors("copy errors", led, |it| &it.copy_error),
        errors("delete errors", led, |it| &it.delete_error),
        errors("read errors", led, |it| &it.read_error),
    ]
    .concat();
    match errors.is_empty() && led.iter().all(|it| it.wait != Some(CopyWait::Metadata)) {
        true => Ok(text),
        false => Err(format!("not {text}{errors}")),
    }
}

/// Only the first error is shown, since in an outage they differ only by their objects.
fn errors(
    what: &str,
    led: &[TieredPartition],
    error: fn(&TieredPartition) -> &Option<String>,
) -> String {
    let failed: Vec<_> = led.iter().filter(|it| error(it).is_some()).collect();
    let first = failed.first().and_then(|it| error(it).as_ref());
    first.map_or(String::new(), |it| {
        format!("{}\n  {}", names(what, &failed), one_line(it))
    })
}

/// A line that names the partitions, if there are any.
fn names(what: &str, partitions: &[&TieredPartition]) -> String {
    let named = partitions.iter().take(NAMES_MAX);
    let names = Vec::from_iter(named.map(|it| format!("{}-{}", it.topic, it.index))).join(", ");
    match partitions.len() {
        0 => String::new(),
        count @ ..=NAMES_MAX => format!("\n{what} ({count}): {names}"),
        count => format!("\n{what} ({count}): {names} and {} more", count - NAMES_MAX),
    }
}
