//! Log lines in Kafka's format: `[2026-11-22 14:00:00,123] INFO message (target)`, on standard
//! output, or as JSON (`json`).
//!
//! `RUST_LOG` chooses what is logged; the default is `info`. Repeated
//! lines are written once in ten seconds, except at the levels `debug` and `trace`.

mod json;

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use config::LogLineFormat;
use logging::text::one_line;
use logging::{levels, module_names, output, repeated};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

/// Logging begins before the configuration is read.
static IS_JSON: AtomicBool = AtomicBool::new(false);

struct TextOrJsonLogLineFormatter;

impl<S, N> FormatEvent<S, N> for TextOrJsonLogLineFormatter
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        _: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::new();
        context.format_fields(Writer::new(&mut text), event)?;
        for span in context.event_scope().into_iter().flatten() {
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>() {
                write!(text, " {fields}")?;
            }
        }
        let (level, target) = (event.metadata().level(), event.metadata().target());
        let more = match *level <= Level::INFO {
            true => repeated::due(text.clone()),
            false => Some(String::new()),
        };
        let Some(more) = more else {
            return Ok(());
        };
        let target = module_names::name_of(target).replace("::", ".");
        if IS_JSON.load(Ordering::Relaxed) {
            let line = json::line(event, &target, &more);
            output::write(line.len(), || line);
            return Ok(());
        }
        let (now, level) = (chrono::Utc::now(), *level);
        output::write(text.len(), move || {
            let now = now
                .with_timezone(&chrono::Local)
                .format("%Y-%m-%d %H:%M:%S,%3f");
            format!("[{now}] {level} {}{more} ({target})", one_line(&text))
        });
        Ok(())
    }
}

/// The levels for a root logger with `level`. The server reports itself what becomes of its session with
/// ZooKeeper.
pub fn with_libraries(level: &str) -> String {
    format!("{level},zookeeper_client=error")
}

/// Sets the form of all later lines.
pub fn use_format(format: LogLineFormat) {
    IS_JSON.store(format == LogLineFormat::Json, Ordering::Relaxed);
}

/// Starts logging. The levels can be changed at run time like other dynamic settings of the node.
pub fn begin() {
    begin_with(&with_libraries("info"));
}

/// Like [`begin`], with the levels that apply without `RUST_LOG`.
pub fn begin_with(default_levels: &str) {
    let given = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let given = match EnvFilter::try_new(&given) {
        _ if given.is_empty() => default_levels.to_owned(),
        Ok(_) => given,
        Err(error) => {
            client::note!("WARN RUST_LOG is ignored: {error}");
            default_levels.to_owned()
        }
    };
    let filter = EnvFilter::new(levels::with_modules(&given));
    let lines = tracing_subscriber::fmt()
        // They would be written to standard error, which panics if that is closed too.
        .log_internal_errors(false)
        // The formatter passes the lines to `output`.
        .with_writer(std::io::sink)
        .event_format(TextOrJsonLogLineFormatter)
        .with_env_filter(filter)
        .with_filter_reloading();
    let handle = lines.reload_handle();
    lines.init();
    levels::on_change(&given, move |directives| {
        if let Err(error) = handle.reload(EnvFilter::new(levels::with_modules(directives))) {
            tracing::error!("could not change the log levels: {error}");
        }
    });
}
