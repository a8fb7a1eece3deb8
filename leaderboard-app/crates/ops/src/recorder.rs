//! The metrics of this process, in the text format of Prometheus.

use std::error::Error;
use std::fmt::{Display, Write as _};
use std::io;
use std::sync::OnceLock;
use std::thread::{self, JoinHandle};
use std::time::{Duration, UNIX_EPOCH};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

use crate::build_info::Build;

/// The media type of [`render`].
pub const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Buckets for durations, from a tenth of a millisecond to ten seconds.
const SECONDS: [f64; 16] = [
    0.0001, 0.000_25, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// Buckets for the entries in one batch.
const ENTRIES: [f64; 13] =
    [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 2048.0, 4096.0];

const TIDY_INTERVAL: Duration = Duration::from_secs(5);

/// The recorder of this process. Nodes and balancers that run in one process share it.
static RECORDER: OnceLock<Option<PrometheusHandle>> = OnceLock::new();

/// Begins to collect metrics, once per process, and before anything starts that counts. If the
/// program has its own recorder, that one stays, and [`render`] has nothing to show.
pub fn init_recorder() {
    recorder();
}

/// All metrics; empty if the program has its own recorder.
pub fn render() -> String {
    recorder().map_or_default(PrometheusHandle::render)
}

/// Appends a metric with a series for each value of a label, as they are now. The recorder would
/// keep the series of a value that has gone.
pub fn append_metric<V: Display>(
    text: &mut String,
    (name, kind, help): (&str, &str, &str),
    label: &str,
    series: impl Iterator<Item = (String, V)>,
) {
    let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    for (of, value) in series {
        let of = of.replace('\\', r"\\").replace('"', "\\\"");
        let _ = writeln!(text, "{name}{{{label}=\"{of}\"}} {value}");
    }
    text.push('\n');
}

fn recorder() -> Option<&'static PrometheusHandle> {
    if raft_env::is_simulated() {
        return None; // All machines of all simulations would share it.
    }
    let install = || {
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
            .and_then(|it| {
                it.set_buckets_for_metric(Matcher::Suffix("_entries".to_owned()), &ENTRIES)
            });
        let recorder = builder.and_then(PrometheusBuilder::install_recorder);
        let nothing = |error: &dyn Error| tracing::warn!("there are no metrics to show: {error}");
        let recorder = recorder.inspect_err(|error| nothing(error)).ok()?;
        spawn_upkeep(recorder.clone()).inspect_err(|error| nothing(error)).ok()?;
        record_process_metrics();
        Some(recorder)
    };
    RECORDER.get_or_init(install).as_ref()
}

fn record_process_metrics() {
    let Build { version, commit } = Build::current();
    metrics::describe_gauge!("leaderboard_build_info", "1, with this program's version and commit");
    metrics::gauge!("leaderboard_build_info", "version" => version, "commit" => commit).set(1.0);
    metrics::describe_gauge!("process_start_time_seconds", "When this process started, since 1970");
    metrics::gauge!("process_start_time_seconds").set(UNIX_EPOCH.elapsed().unwrap_or_default());
}

/// Moves recorded values into the buckets regularly: they must not pile up if nobody reads them.
fn spawn_upkeep(recorder: PrometheusHandle) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name("metrics".to_owned()).spawn(move || {
        loop {
            thread::sleep(TIDY_INTERVAL);
            recorder.run_upkeep();
        }
    })
}
