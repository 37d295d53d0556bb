//! The CPU time and memory of a broker on any machine, from its Prometheus endpoint.
//!
//! chiplog and jmx_exporter's agent have Prometheus's usual series of a process. A jmx_exporter that runs beside the
//! broker has only those that it reads through JMX.

use std::collections::BTreeMap;
use std::time::Duration;

use security::connector::is_security_key;
use security::http_service::{HttpService, HttpServiceError};
use security::tls::TlsClientContext;

/// The start of the client properties for endpoints.
const KEY_PREFIX: &str = "broker.metrics.";
const LOGIN_KEYS: [&str; 2] = ["basic.auth.user.info", "bearer.auth.token"];
/// chiplog has no filter, and sends the series of all its partitions.
const PAGE_BYTES_MAX: usize = 128 << 20;
/// jmx_exporter reads all its beans before it applies the filter.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);

/// The names of the CPU time, the preferred one first, each with its units in a second.
const CPU_SERIES: [(&str, f64); 3] = [
    ("process_cpu_seconds_total", 1.0),
    ("java_lang_OperatingSystem_ProcessCpuTime", 1e9),
    ("java_lang_operatingsystem_processcputime", 1e9),
];
const MEMORY_SERIES: &str = "process_resident_memory_bytes";
const START_SERIES: &str = "process_start_time_seconds";

/// The Prometheus endpoint of one broker.
#[derive(Debug)]
pub struct BrokerMetricsEndpoint {
    /// With its scheme and path. It has no secret.
    pub url: String,
    service: HttpService,
    tls: Option<TlsClientContext>,
}

/// What an endpoint says about its process at one time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BrokerMetricsReading {
    /// The user and system time since the start of the process.
    pub cpu_seconds: f64,
    /// The resident memory; 0 if the endpoint does not have it.
    pub rss_bytes: f64,
    started_unix_seconds: Option<f64>,
}

/// Whether a client property is for endpoints.
pub fn is_metrics_key(key: &str) -> bool {
    key.strip_prefix(KEY_PREFIX).is_some_and(|key| {
        LOGIN_KEYS.contains(&key) || key.starts_with("ssl.") && is_security_key(key)
    })
}

impl BrokerMetricsEndpoint {
    /// Takes `[http://|https://]HOST:PORT[/PATH]`, and loads the stores of https. Errors contain no secret.
    pub fn new(address: &str, properties: &BTreeMap<String, String>) -> Result<Self, String> {
        if address.contains('@') {
            return Err(format!(
                "a user and a password belong in {KEY_PREFIX}{} of --command-config",
                LOGIN_KEYS[0]
            ));
        }
        let (url, url_key) = (completed_url(address), format!("{KEY_PREFIX}url"));
        let lookup = |key: &str| match key == url_key {
            true => Some(url.clone()),
            false => properties.get(key).cloned(),
        };
        let service = HttpService::parse(KEY_PREFIX, &lookup);
        let service = service.map_err(|error| error.replacen(&format!("{url_key}: "), "", 1))?;
        let service = service.expect("the URL is not empty");
        Ok(Self {
            tls: service.load_stores()?,
            service: service.with_limits(PAGE_BYTES_MAX, SCRAPE_TIMEOUT),
            url,
        })
    }

    /// Scrapes the endpoint, and blocks meanwhile. The error begins with the URL.
    pub fn read(&self) -> Result<BrokerMetricsReading, String> {
        let names = CPU_SERIES.map(|it| it.0).into_iter();
        let names = names.chain([MEMORY_SERIES, START_SERIES]);
        let filter = Vec::from_iter(names.map(|name| format!("name%5B%5D={name}"))).join("&");
        let reading = match self.service.get(self.tls.as_ref(), &format!("?{filter}")) {
            Ok((200, page)) => BrokerMetricsReading::of_page(&String::from_utf8_lossy(&page)),
            Ok((status @ (401 | 403), _)) => Err(format!(
                "it responds with HTTP status {status}; {KEY_PREFIX}{} in --command-config needs the \
                 USER:PASSWORD of a user who may read metrics",
                LOGIN_KEYS[0]
            )),
            Ok((status, _)) => Err(format!("it responds with HTTP status {status}")),
            Err(HttpServiceError::TooLarge) => Err(format!(
                "its response is larger than {} MiB",
                PAGE_BYTES_MAX >> 20
            )),
            Err(HttpServiceError::Unreachable(error)) => return Err(error),
        };
        reading.map_err(|cause| format!("{}: {cause}", self.url))
    }
}

impl BrokerMetricsReading {
    fn of_page(page: &str) -> Result<Self, String> {
        for (name, units_per_second) in CPU_SERIES {
            if let Some(cpu) = value_of(page, name)? {
                return Ok(Self {
                    cpu_seconds: cpu / units_per_second,
                    rss_bytes: value_of(page, MEMORY_SERIES)?.unwrap_or(0.0),
                    started_unix_seconds: value_of(page, START_SERIES)?,
                });
            }
        }
        Err(format!(
            "it has neither the series {} nor {}",
            CPU_SERIES[0].0, CPU_SERIES[1].0
        ))
    }

    /// The CPU time since an earlier reading; `None` if that was of another process.
    pub fn cpu_seconds_since(&self, earlier: &Self) -> Option<f64> {
        // A start that is derived from the time since the boot moves a little with the clock.
        const START_TOLERANCE_SECONDS: f64 = 1.5;
        let starts = self.started_unix_seconds.zip(earlier.started_unix_seconds);
        let has_restarted = starts.is_some_and(|(a, b)| (a - b).abs() > START_TOLERANCE_SECONDS);
        Some(self.cpu_seconds - earlier.cpu_seconds).filter(|it| *it >= 0.0 && !has_restarted)
    }
}

fn completed_url(address: &str) -> String {
    let address = address.trim();
    let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
    match rest.trim_end_matches('/') {
        rest if rest.contains('/') => format!("{scheme}://{rest}"),
        authority => format!("{scheme}://{authority}/metrics"),
    }
}

/// The value in the line `name[{labels}] value [timestamp]`. The values of labels may contain anything.
fn value_of(page: &str, name: &str) -> Result<Option<f64>, String> {
    let rests = page.lines().filter_map(|line| line.strip_prefix(name));
    let mut rests = rests.filter(|rest| rest.starts_with(['{', ' ', '\t']));
    let Some(rest) = rests.next() else {
        return Ok(None);
    };
    if rests.next().is_some() {
        return Err(format!(
            "it has {name} of several processes; name each broker's own endpoint"
        ));
    }
    let after_labels = rest.rsplit_once('}').map_or(rest, |it| it.1);
    let value = after_labels.split_whitespace().next();
    match value.and_then(|it| it.parse::<f64>().ok()) {
        Some(value) if (0.0..1e24).contains(&value) => Ok(Some(value)),
        _ => Err(format!("its {name} has no valid value")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_is_found_under_each_of_its_names() {
        for page in [
            "# HELP process_cpu_seconds_total x\nprocess_cpu_seconds_total 12.5\n",
            "process_cpu_seconds_total_x 1\nprocess_cpu_seconds_total{a=\"} 3\",} 1.25E1 1700\r\n",
            "java_lang_OperatingSystem_ProcessCpuTime 1.25E10",
            "java_lang_operatingsystem_processcputime 1\nprocess_cpu_seconds_total\t12.5",
        ] {
            let reading = BrokerMetricsReading::of_page(page).unwrap();
            assert_eq!([reading.cpu_seconds, reading.rss_bytes], [12.5, 0.0]);
        }
    }

    #[test]
    fn a_page_without_one_valid_cpu_time_is_an_error() {
        for (page, cause) in [
            ("<html>", "it has neither"),
            ("@ NaN", "no valid value"),
            ("@ -1", "no valid value"),
            ("@{a=\"b", "no valid value"),
            ("@{a=\"1\"} 1\n@{a=\"2\"} 1", "several processes"),
        ] {
            let page = page.replace('@', "process_cpu_seconds_total");
            let error = BrokerMetricsReading::of_page(&page).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_restart_gives_no_cpu_time() {
        let reading = |cpu_seconds, started_unix_seconds| BrokerMetricsReading {
            cpu_seconds,
            rss_bytes: 0.0,
            started_unix_seconds,
        };
        let earlier = reading(2.0, Some(100.0));
        let later = [(5.0, Some(100.0)), (5.0, Some(160.0)), (1.0, None)];
        let used = later.map(|(cpu, start)| reading(cpu, start).cpu_seconds_since(&earlier));
        assert_eq!(used, [Some(3.0), None, None]);
    }

    #[test]
    fn addresses_are_completed_and_errors_repeat_no_secret() {
        let url = |address| BrokerMetricsEndpoint::new(address, &BTreeMap::new()).map(|it| it.url);
        assert_eq!(url(" a.test:1/").unwrap(), "http://a.test:1/metrics");
        assert_eq!(url("http://[::1]:2/b/1").unwrap(), "http://[::1]:2/b/1");
        for (address, cause) in [
            ("http://me:secret@a.test", "a user and a password belong"),
            ("a.test/metrics?secret", "the URL must have no query"),
            ("ssl://a.test", "expected a URL that begins with http"),
            ("", "the URL has no host"),
        ] {
            let error = url(address).unwrap_err();
            assert!(
                error.starts_with(cause) && !error.contains("secret"),
                "{error}"
            );
        }
    }
}
