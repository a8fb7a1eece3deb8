//! The progress of long work: a line on standard error, if that is a terminal, until the work ends.

use indicatif::{ProgressBar, ProgressDrawTarget};
use raft_grpc::cli::progress::{self, styled_bar};

use super::console;

/// Progress in bytes, whose total may be unknown.
pub(crate) fn byte_progress_bar(what: &'static str, total: Option<u64>) -> ProgressBar {
    unless_captured(progress::byte_progress_bar(what, total))
}

/// Progress in steps of any kind.
pub(crate) fn count_progress_bar(what: &'static str, total: u64) -> ProgressBar {
    let bar = styled_bar("{msg}  {bar:30}  {percent} %, {eta} left", Some(total));
    unless_captured(bar.with_message(what))
}

/// Progress in seconds, with a message about the results so far.
pub(crate) fn time_progress_bar(total: u64) -> ProgressBar {
    unless_captured(styled_bar("{bar:30}  {pos} of {len} s  {msg}", Some(total)))
}

fn unless_captured(bar: ProgressBar) -> ProgressBar {
    if console::is_captured() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}
