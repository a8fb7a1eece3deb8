//! The log lines and panics of all machines, as one text.

use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock};
use std::time::Duration;

use raft_env::sync::lock;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, span};

/// The target with which the panic hook reports.
const PANIC: &str = "panic";

#[derive(Debug, Default)]
pub(crate) struct TraceLines {
    pub(crate) text: String,
    pub(crate) now: Duration,
    /// The machine that runs.
    pub(crate) source: Option<Arc<str>>,
    /// A killed process still runs its destructors, but could not log.
    pub(crate) is_muted: bool,
    pub(crate) is_verbose: bool,
    pub(crate) panics: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TraceBuffer(Arc<Mutex<TraceLines>>);

impl TraceBuffer {
    pub(crate) fn new() -> Self {
        // While only one subscriber exists, `tracing` asks the current thread's about a new call
        // site. A thread outside any world would so turn that site off for the worlds too.
        static SPARE_SUBSCRIBER: OnceLock<Dispatch> = OnceLock::new();
        static HOOK: Once = Once::new();
        SPARE_SUBSCRIBER.get_or_init(|| Dispatch::new(Self::default()));
        HOOK.call_once(|| {
            let previous = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| match raft_env::is_simulated() {
                true => Self::report_failure(panic),
                false => previous(panic),
            }));
        });
        Self::default()
    }

    /// Logs this, and fails the test as a panic on a machine does.
    pub(crate) fn report_failure(failure: &dyn fmt::Display) {
        tracing::error!(target: PANIC, "{failure}");
    }

    pub(crate) fn lock_lines(&self) -> MutexGuard<'_, TraceLines> {
        lock(&self.0)
    }
}

impl Subscriber for TraceBuffer {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        let is_protocol =
            ["h2", "hyper", "tonic"].iter().any(|it| metadata.target().starts_with(it));
        if metadata.is_span() || is_protocol { Interest::never() } else { Interest::sometimes() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && (*metadata.level() <= Level::INFO || self.lock_lines().is_verbose)
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = FieldText(String::new());
        event.record(&mut fields);
        let mut lines = self.lock_lines();
        if lines.is_muted {
            return;
        }
        let (now, source) = (lines.now, lines.source.as_deref().unwrap_or("*"));
        let (seconds, millis, level) =
            (now.as_secs(), now.subsec_millis(), event.metadata().level());
        let line = format!("{seconds:3}.{millis:03} {source:8} {level:5}{}\n", fields.0);
        lines.text.push_str(&line);
        if event.metadata().target() == PANIC {
            lines.panics.push(line);
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

struct FieldText(String);

impl Visit for FieldText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
