//! The times over which quotas are measured.

use std::time::Duration;

use super::ValidatedConfigValues;

/// What Kafka's numbers and sizes of windows mean for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindowDurations {
    /// `quota.window.size.seconds`: the longest delay for request time and for connections.
    pub size: Duration,
    /// The time whose quota an idle client may use at once: all windows but one, and at least one.
    pub burst: Duration,
    /// The same for mutations: all of the controller's windows.
    pub mutation_burst: Duration,
}

impl QuotaWindowDurations {
    pub(super) fn of(values: &ValidatedConfigValues) -> QuotaWindowDurations {
        let count = |key| values.count(key) as u64;
        let size_s = count("quota.window.size.seconds");
        let mutation_burst_s =
            count("controller.quota.window.num") * count("controller.quota.window.size.seconds");
        QuotaWindowDurations {
            size: Duration::from_secs(size_s),
            burst: Duration::from_secs(size_s * (count("quota.window.num") - 1).max(1)),
            mutation_burst: Duration::from_secs(mutation_burst_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::ServerConfig;

    fn seconds(given: &[(&str, &str)]) -> [u64; 3] {
        let config = ServerConfig::local(given.iter().copied()).unwrap();
        let windows = config.quota_windows;
        [windows.size, windows.burst, windows.mutation_burst].map(|time| time.as_secs())
    }

    #[test]
    fn bursts_follow_from_the_windows() {
        assert_eq!(seconds(&[]), [1, 10, 11]);
        assert_eq!(seconds(&[("quota.window.num", "1")]), [1, 1, 11]);
        let given = [
            ("quota.window.num", "4"),
            ("quota.window.size.seconds", "2"),
            ("controller.quota.window.num", "5"),
            ("controller.quota.window.size.seconds", "3"),
        ];
        assert_eq!(seconds(&given), [2, 6, 15]);
    }

    #[test]
    fn a_class_that_sets_quotas_causes_a_warning() {
        let key = "client.quota.callback.class";
        let config = ServerConfig::local([(key, "org.example.Quotas")]).unwrap();
        let expected = format!("These settings are accepted without effect: {key}.");
        assert_eq!(config.warnings, [expected]);
    }
}
