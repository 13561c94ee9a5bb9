//! Prints the narration, runs the commands as a user would, and checks their exit codes.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context as _, ensure};
use fairpost::local_cluster::{clear_settings, sibling_program};
use serde_json::Value;
use tokio::process::Command;

use crate::output;

/// The trust file, which every command finds through `FAIRPOST_CLUSTER`.
pub(super) const TRUST_FILE: &str = "cluster/cluster.trust";
/// The longest line of the short demo.
const COLUMNS: usize = 120;

/// How many lines of a command's output the short demo shows. Counting lines keeps its length independent of their
/// wording.
#[derive(Clone, Copy)]
pub(super) struct OutputLineLimits {
    pub(super) first: usize,
    pub(super) last: usize,
}

pub(super) const NOTHING: OutputLineLimits = first(0);
pub(super) const EVERYTHING: OutputLineLimits = first(usize::MAX);
pub(super) const LAST_LINE: OutputLineLimits = OutputLineLimits { first: 0, last: 1 };

pub(super) const fn first(lines: usize) -> OutputLineLimits {
    OutputLineLimits { first: lines, last: 0 }
}

impl OutputLineLimits {
    fn of(self, output: &str) -> Vec<String> {
        let lines: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
        let selected = |index: usize| index < self.first || lines.len() - index <= self.last;
        let shown = lines.iter().enumerate().filter(|(index, _)| selected(*index));
        shown.map(|(_, line)| truncated(line, COLUMNS - OUTPUT_INDENT.len())).collect()
    }
}

const OUTPUT_INDENT: &str = "    ";

/// One run of the demo.
pub(super) struct DemoRun {
    directory: PathBuf,
    /// `--all`: every chapter, and the complete output of each command.
    pub(super) all: bool,
    chapters: Cell<usize>,
}

impl DemoRun {
    pub(super) fn new(directory: &Path, all: bool) -> Self {
        Self { directory: directory.to_owned(), all, chapters: Cell::new(0) }
    }

    /// Prints a paragraph.
    pub(super) fn say(&self, text: &str) -> anyhow::Result<()> {
        print(&wrapped(text))
    }

    /// Starts the next chapter.
    pub(super) fn chapter(&self, title: &str, text: &str) -> anyhow::Result<()> {
        self.chapters.set(self.chapters.get() + 1);
        print(&format!("\n{:─<COLUMNS$}\n", format!("── {}. {title} ", self.chapters.get())))?;
        self.say(text)
    }

    /// Prints a command line without running it.
    pub(super) fn echo(&self, line: &str) -> anyhow::Result<()> {
        print(&format!("  $ {line}\n"))
    }

    /// Prints and runs a command line, which must exit with `code`. The line is a Fairpost program, its arguments, and
    /// optionally `> FILE`.
    pub(super) async fn run(&self, code: i32, excerpt: OutputLineLimits, line: &str) -> anyhow::Result<()> {
        self.run_any(&[code], excerpt, line).await
    }

    /// Like [`run`](DemoRun::run), with a choice of exit codes.
    pub(super) async fn run_any(
        &self,
        codes: &[i32],
        excerpt: OutputLineLimits,
        line: &str,
    ) -> anyhow::Result<()> {
        self.echo(line)?;
        let output = self.output(line).await?;
        let expected = output.status.code().is_some_and(|code| codes.contains(&code));
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        let mut rows: Vec<String> =
            if self.all || !expected { text.lines().map(str::to_owned).collect() } else { excerpt.of(&text) };
        rows.extend(output.status.code().filter(|code| *code != 0).map(|code| format!("(exit code {code})")));
        for row in rows {
            print(&format!("{}\n", format!("{OUTPUT_INDENT}{row}").trim_end()))?;
        }
        ensure!(expected, "expected exit code {codes:?} from `{line}`, but got {}", output.status);
        Ok(())
    }

    /// Runs a command line silently with `-o json`. Returns `null` unless it exits with one of `codes`.
    pub(super) async fn json(&self, codes: &[i32], line: &str) -> anyhow::Result<Value> {
        let output = self.output(&format!("{line} -o json")).await?;
        if !output.status.code().is_some_and(|code| codes.contains(&code)) {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("cannot parse the output of `{line}` as JSON"))
    }

    async fn output(&self, line: &str) -> anyhow::Result<Output> {
        let (line, file) = line.split_once(" > ").map_or((line, None), |(line, file)| (line, Some(file)));
        let mut words = line.split_whitespace();
        let program = sibling_program(words.next().unwrap_or_default())?;
        let mut command = std::process::Command::new(&program);
        clear_settings(command.args(words).current_dir(&self.directory).stdin(Stdio::null()));
        command.env("FAIRPOST_CLUSTER", TRUST_FILE);
        if let Some(file) = file {
            command.stdout(File::create(self.path(file)).with_context(|| file.to_owned())?);
        } else {
            command.stdout(Stdio::piped());
        }
        let running = Command::from(command).stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let ended = running.with_context(|| program.display().to_string())?.wait_with_output().await;
        ended.with_context(|| program.display().to_string())
    }

    pub(super) fn read(&self, name: &str) -> anyhow::Result<Vec<u8>> {
        let path = self.path(name);
        fs::read(&path).with_context(|| path.display().to_string())
    }

    pub(super) fn write(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        let path = self.path(name);
        fs::write(&path, bytes).with_context(|| path.display().to_string())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }
}

/// The error of a write to a closed terminal.
const EIO: i32 = 5;

/// A closed terminal is not an error here: the SIGHUP that stops the demo follows.
fn print(text: &str) -> anyhow::Result<()> {
    match output::print(text) {
        Err(error) if error.downcast_ref::<io::Error>().and_then(io::Error::raw_os_error) == Some(EIO) => {
            Ok(())
        }
        shown => shown,
    }
}

fn truncated(line: &str, columns: usize) -> String {
    if line.chars().count() <= columns {
        return line.to_owned();
    }
    line.chars().take(columns - 1).chain(['…']).collect()
}

fn wrapped(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for paragraph in text.split('\n') {
        let mut line = String::new();
        for word in paragraph.split_whitespace() {
            if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > COLUMNS {
                lines.push(std::mem::take(&mut line));
            }
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
        lines.push(line);
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_between_words() {
        let text = wrapped(&format!("{}\n\nend", "word ".repeat(40)));
        assert!(text.lines().all(|line| line.chars().count() <= COLUMNS));
        assert_eq!(text.split_whitespace().count(), 41);
        assert!(text.ends_with("word\n\nend\n"));
    }

    #[test]
    fn an_excerpt_shows_each_selected_line_once() {
        let excerpt = OutputLineLimits { first: 2, last: 1 };
        assert_eq!(excerpt.of("a\n\nb\nc\nd\n\n"), ["a", "b", "d"]);
        assert_eq!(excerpt.of("a\nb\n"), ["a", "b"]);
        assert_eq!(excerpt.of(&"ä".repeat(200)), ["ä".repeat(115) + "…"]);
    }
}
