//! Progress bars of long commands. They are drawn on standard error, and only on a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

const TICK: Duration = Duration::from_millis(200);
/// A command that finishes sooner shows no bar.
const INITIAL_DELAY: Duration = Duration::from_millis(300);

/// A bar for a known number of steps.
pub(crate) fn bar(what: &'static str, steps: u64) -> ProgressBar {
    let template = "{msg} [{bar:30}] {pos}/{len} {eta}";
    let style = ProgressStyle::with_template(template).expect("the template is constant");
    let bar = ProgressBar::new(steps).with_style(style.progress_chars("=> ")).with_message(what);
    bar.enable_steady_tick(INITIAL_DELAY);
    bar
}

/// A bar for a number of bytes that is set later.
pub(crate) fn bytes(hidden: bool) -> ProgressBar {
    if hidden {
        return ProgressBar::hidden();
    }
    let template = "[{bar:30}] {bytes}/{total_bytes} {bytes_per_sec} {eta} {msg}";
    let style = ProgressStyle::with_template(template).expect("the template is constant");
    let bar = ProgressBar::new(0).with_style(style.progress_chars("=> "));
    bar.enable_steady_tick(TICK);
    bar
}

/// A bar for a pass through a file of this size.
pub(crate) fn file_bar(what: &'static str, size: u64) -> ProgressBar {
    let bar = bytes(false).with_message(what);
    bar.set_length(size);
    bar
}

/// A counter for an unknown number of steps.
pub(crate) fn counter(what: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {pos} {msg}");
    let style = style.expect("the template is constant");
    let counter = ProgressBar::new_spinner().with_style(style).with_message(what);
    counter.enable_steady_tick(TICK);
    counter
}

/// A spinner for one step of unknown length.
pub(crate) fn spinner(what: String) -> ProgressBar {
    let spinner = ProgressBar::new_spinner().with_message(what);
    spinner.enable_steady_tick(TICK);
    spinner
}
