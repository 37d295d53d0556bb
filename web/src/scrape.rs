//! `/metrics`: collects the node's samples, and writes them in Prometheus's text format.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, VARY};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode};
use metrics::{
    PROMETHEUS_TEXT_CONTENT_TYPE, PrometheusExporterNamingScheme, write_prometheus_text,
};
use server::logging::text::QuotedTextForLogging;
use server::monitor::{NodeHealthAndMetricsSource, ShardUnresponsiveError};

use crate::blocking_limiter::{HttpBlockingWorkLimiter, HttpRequestsSharingResult};
use crate::response;

/// The scrapes that wait or run. Only one call collects at a time, so more clients cost the shards no more.
pub const REQUESTS_MAX: usize = 64;

type MetricsPageResult = Result<Bytes, ShardUnresponsiveError>;

/// Serves `/metrics`.
pub struct MetricsScrapeEndpoint {
    monitor: Arc<NodeHealthAndMetricsSource>,
    default_names: PrometheusExporterNamingScheme,
    queue: HttpBlockingWorkLimiter,
    /// For each naming scheme, the scrapes without and with gzip.
    waiting: [[HttpRequestsSharingResult<MetricsPageResult>; 2];
        PrometheusExporterNamingScheme::ALL.len()],
}

impl MetricsScrapeEndpoint {
    /// `default_names` is the checked value of `chiplog.metrics.names`.
    pub fn new(
        monitor: Arc<NodeHealthAndMetricsSource>,
        default_names: &str,
    ) -> MetricsScrapeEndpoint {
        MetricsScrapeEndpoint {
            monitor,
            default_names: PrometheusExporterNamingScheme::from_name(default_names)
                .unwrap_or_default(),
            queue: HttpBlockingWorkLimiter::new("scrapes", 1, REQUESTS_MAX),
            waiting: Default::default(),
        }
    }

    pub async fn respond(&self, request: &Parts) -> Response<Bytes> {
        let names = match requested_names(request.uri.query().unwrap_or_default()) {
            Ok(names) => names.unwrap_or(self.default_names),
            Err(reason) => return response::text(StatusCode::BAD_REQUEST, reason),
        };
        let has_gzip = response::accepts_gzip(&request.headers);
        let monitor = self.monitor.clone();
        let scrape = move || -> MetricsPageResult {
            let samples = monitor.scrape()?;
            if has_gzip {
                let page =
                    response::gzip_chunks(|take| write_prometheus_text(&samples, names, take));
                return Ok(page.into());
            }
            let mut page = Vec::new();
            write_prometheus_text(&samples, names, &mut |chunk| page.extend_from_slice(chunk));
            // The limit on responses that are being sent counts their length.
            page.shrink_to_fit();
            Ok(page.into())
        };
        let waiting = &self.waiting[names as usize][usize::from(has_gzip)];
        let page = match self.queue.run_shared(waiting, scrape).await {
            Ok(Ok(page)) => page,
            Ok(Err(stalled)) => return response::text(StatusCode::SERVICE_UNAVAILABLE, stalled),
            Err(busy) => return response::text(StatusCode::SERVICE_UNAVAILABLE, busy),
        };
        let mut response = response::with_type(StatusCode::OK, PROMETHEUS_TEXT_CONTENT_TYPE, page);
        let headers = response.headers_mut();
        headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
        if has_gzip {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        response
    }
}

/// A misspelt parameter is an error, since the dashboards would otherwise be empty without a reason.
fn requested_names(query: &str) -> Result<Option<PrometheusExporterNamingScheme>, String> {
    const EXPECTED: &str = "names=strimzi, names=confluent or names=reporter";
    let mut names = None;
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        match (&*key, PrometheusExporterNamingScheme::from_name(&value)) {
            ("names", Some(scheme)) => names = Some(scheme),
            // The filter of jmx_exporter, which existing scrape jobs may have. They get all series.
            ("name[]", _) => {}
            _ => {
                let given = format!("{key}={value}");
                let given = QuotedTextForLogging(&given);
                return Err(format!("/metrics takes {EXPECTED}, not {given}."));
            }
        }
    }
    Ok(names)
}
