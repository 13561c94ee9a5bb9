//! Reports on standard output, and progress on standard error.

use std::cell::Cell;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use clap::Args;
use fairpost_common::output::Format;
use rustix::termios::tcgetwinsize;
use serde::Serialize;

/// How often a progress bar is drawn at most.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// The `--output` option.
#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Output format. The JSON format is stable and versioned.
    #[arg(short = 'o', long = "output", value_enum, default_value_t)]
    format: Format,
}

impl OutputArgs {
    /// Prints a report as JSON, or as the text that `table` returns.
    pub(crate) fn show<T: Serialize>(
        &self,
        report: &T,
        table: impl FnOnce(&T) -> String,
    ) -> anyhow::Result<()> {
        Ok(self.format.print(report, table)?)
    }

    pub(crate) fn is_table(&self) -> bool {
        self.format == Format::Table
    }
}

/// Prints a problem to standard error. Ignores write errors, on which `eprintln!` would panic.
pub(crate) fn print_stderr(problem: impl Display) {
    let _ = writeln!(io::stderr(), "fairpostctl: {problem}");
}

pub(crate) fn warn(risk: impl Display) {
    print_stderr(format_args!("warning: {risk}"));
}

/// A progress bar on standard error, drawn only if that is a terminal.
pub(crate) struct ProgressBar {
    is_enabled: bool,
    last_drawn_at: Cell<Option<Instant>>,
}

impl Default for ProgressBar {
    fn default() -> Self {
        Self { is_enabled: io::stderr().is_terminal(), last_drawn_at: Cell::new(None) }
    }
}

impl ProgressBar {
    pub(crate) fn draw(&self, label: &str, done: u64, total: u64) {
        let is_redraw_due =
            self.last_drawn_at.get().is_none_or(|drawn_at| drawn_at.elapsed() >= REDRAW_INTERVAL);
        if !self.is_enabled || !is_redraw_due {
            return;
        }
        self.last_drawn_at.set(Some(Instant::now()));
        // A line that wraps can't be redrawn. Some terminals do not know their width.
        let columns = tcgetwinsize(io::stderr()).map_or(0, |size| size.ws_col);
        let columns = if columns == 0 { 80 } else { usize::from(columns) };
        let _ = write!(io::stderr(), "\r\x1b[K{}", progress_line(label, done, total, columns));
    }

    pub(crate) fn clear(&self) {
        if self.last_drawn_at.take().is_some() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// Leaves the last column free, where some terminals wrap.
fn progress_line(label: &str, done: u64, total: u64, columns: usize) -> String {
    let line = match done.saturating_mul(100).checked_div(total) {
        Some(percent) => {
            let percent = percent.min(100);
            let filled = "#".repeat((percent / 5) as usize);
            format!("{label} [{filled:<20}] {percent} %  {done} of {total} leaves")
        }
        None => format!("{label}: {done} leaves"),
    };
    line.chars().take(columns.saturating_sub(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_line_fits_the_terminal() {
        let line = |columns| progress_line("verifying the backup", 1_000_000, 2_000_000, columns);
        assert_eq!(line(80), "verifying the backup [##########          ] 50 %  1000000 of 2000000 leaves");
        assert_eq!(line(40).len(), 39);
    }
}
