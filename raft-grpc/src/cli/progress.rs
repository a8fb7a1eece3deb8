//! The progress of long work: a line on standard error, if that is a terminal, until the work ends.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// Progress in bytes, whose total may be unknown.
#[must_use]
pub fn byte_progress_bar(what: &'static str, total: Option<u64>) -> ProgressBar {
    let line = match total {
        Some(_) => "{msg}  {bar:30}  {bytes} of {total_bytes}, {eta} left",
        None => "{msg}  {bytes}, {bytes_per_sec}",
    };
    styled_bar(line, total).with_message(what)
}

/// Progress in a line with this template of indicatif.
#[must_use]
pub fn styled_bar(template: &'static str, total: Option<u64>) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
        .with_style(style.progress_chars("=> "))
        .with_finish(ProgressFinish::AndClear)
}
