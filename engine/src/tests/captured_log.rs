//! Captures warnings and errors of the log, and returned errors, while a test runs.

use crate::disk::fault;
use std::cell::{Cell, RefCell};
use std::fmt::{Display, Write};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber, span};

thread_local! {
    static CAPTURED: RefCell<String> = const { RefCell::new(String::new()) };
    static IS_CAPTURING: Cell<bool> = const { Cell::new(false) };
}

static IS_INSTALLED: AtomicBool = AtomicBool::new(false);

struct Listener;

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        write!(self.0, "{field}={value:?} ").expect("writing to a string succeeds");
    }
}

impl Subscriber for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match IS_INSTALLED.load(Ordering::SeqCst) {
            true => LevelFilter::WARN,
            false => LevelFilter::OFF,
        })
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        if !IS_CAPTURING.get() {
            return;
        }
        let mut line = Line(String::new());
        event.record(&mut line);
        add(&line.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// Adds a returned error.
pub(super) fn add(what: &dyn Display) {
    CAPTURED.with_borrow_mut(|logged| {
        writeln!(logged, "{what}").expect("writing to a string succeeds")
    });
}

/// Runs `work` on this thread, and returns its result and the captured text.
pub(super) fn during<T>(work: impl FnOnce() -> T) -> (T, String) {
    install();
    CAPTURED.take();
    fault::watch(None);
    IS_CAPTURING.set(true);
    let done = work();
    IS_CAPTURING.set(false);
    fault::abort_watch();
    (done, CAPTURED.take())
}

/// `tracing` asks the subscriber of the first thread that reaches a log statement whether it is enabled, and keeps
/// the result for all threads. So all threads have the subscriber, and no statement is reached until they have it.
fn install() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        tracing::subscriber::set_global_default(Listener).expect("no other subscriber is set");
        IS_INSTALLED.store(true, Ordering::SeqCst);
        tracing::callsite::rebuild_interest_cache();
    });
}

#[test]
fn a_statement_that_another_thread_reaches_first_is_captured() {
    let log = |thread: &str| tracing::warn!(thread);
    let ((), captured) = during(|| {
        std::thread::scope(|scope| drop(scope.spawn(|| log("other"))));
        log("own");
    });
    assert_eq!(captured.trim(), r#"thread="own""#);
}
