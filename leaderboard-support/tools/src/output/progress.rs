//! The progress of long work: a line on standard error, if that is a terminal, until the work ends.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

use super::console;

/// Progress in bytes, whose total may be unknown.
pub(crate) fn byte_progress_bar(what: &'static str, total: Option<u64>) -> ProgressBar {
    let line = match total {
        Some(_) => "{msg}  {bar:30}  {bytes} of {total_bytes}, {eta} left",
        None => "{msg}  {bytes}, {bytes_per_sec}",
    };
    styled_bar(line, total).with_message(what)
}

/// Progress in steps of any kind.
pub(crate) fn count_progress_bar(what: &'static str, total: u64) -> ProgressBar {
    styled_bar("{msg}  {bar:30}  {percent} %, {eta} left", Some(total)).with_message(what)
}

/// Progress in seconds, with a message about the results so far.
pub(crate) fn time_progress_bar(total: u64) -> ProgressBar {
    styled_bar("{bar:30}  {pos} of {len} s  {msg}", Some(total))
}

fn styled_bar(template: &str, total: Option<u64>) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are those above");
    // Nothing is drawn if standard error is not a terminal.
    let target = if console::is_captured() {
        ProgressDrawTarget::hidden()
    } else {
        ProgressDrawTarget::stderr()
    };
    ProgressBar::with_draw_target(total, target)
        .with_style(style.progress_chars("=> "))
        .with_finish(ProgressFinish::AndClear)
}
