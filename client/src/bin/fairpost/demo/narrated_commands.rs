//! Prints the narration, runs the commands as a user would, and checks their exit codes.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::{Context as _, ensure};
use fairpost::internal::local_cluster::{clear_settings, sibling_program};
use serde_json::Value;
use tokio::process::Command;

use crate::output;

/// The trust file, which every command finds through `FAIRPOST_CLUSTER`.
pub(super) const TRUST_FILE: &str = "cluster/cluster.trust";
/// The longest line of the short demo.
const COLUMNS: usize = 120;

/// The lines of a command's output that the short demo shows. Each is shown in full.
#[derive(Clone, Copy)]
pub(super) enum Excerpt {
    Nothing,
    Everything,
    FirstLines(usize),
    LastLine,
    /// The rows of a table that have these labels.
    Rows(&'static [&'static str]),
}

impl Excerpt {
    fn select_lines(self, output: &str) -> Vec<String> {
        let lines: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
        let selection = lines.iter().enumerate().filter(|(index, line)| match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::FirstLines(count) => *index < count,
            Self::LastLine => index + 1 == lines.len(),
            Self::Rows(labels) => labels.iter().any(|label| line.starts_with(label)),
        });
        selection.flat_map(|(_, line)| wrap(line, COLUMNS - OUTPUT_INDENT.len())).collect()
    }
}

pub(super) const OUTPUT_INDENT: &str = "    ";

/// One run of the demo.
pub(super) struct DemoRun {
    directory: PathBuf,
    /// `--all`: every chapter, and the complete output of each command.
    pub(super) is_full_demo: bool,
    chapter_count: Cell<usize>,
}

impl DemoRun {
    pub(super) fn new(directory: &Path, is_full_demo: bool) -> Self {
        Self { directory: directory.to_owned(), is_full_demo, chapter_count: Cell::new(0) }
    }

    /// Prints a paragraph.
    pub(super) fn say(&self, text: &str) -> anyhow::Result<()> {
        print(&(wrap(text, COLUMNS).join("\n") + "\n"))
    }

    /// Starts the next chapter.
    pub(super) fn chapter(&self, title: &str, text: &str) -> anyhow::Result<()> {
        self.chapter_count.set(self.chapter_count.get() + 1);
        print(&format!("\n{:─<COLUMNS$}\n", format!("── {}. {title} ", self.chapter_count.get())))?;
        self.say(text)
    }

    /// Prints a command line without running it.
    pub(super) fn echo(&self, line: &str) -> anyhow::Result<()> {
        print(&format!("  $ {line}\n"))
    }

    /// Prints and runs a command line, which must exit with `code`. The line is a Fairpost program, its arguments, and
    /// optionally `> FILE` and `# COMMENT`.
    pub(super) async fn run(&self, code: i32, excerpt: Excerpt, line: &str) -> anyhow::Result<()> {
        self.run_any(&[code], excerpt, line).await
    }

    /// Like [`run`](DemoRun::run), with a choice of exit codes.
    pub(super) async fn run_any(&self, codes: &[i32], excerpt: Excerpt, line: &str) -> anyhow::Result<()> {
        self.echo(line)?;
        let output = self.output(line).await?;
        let is_expected = output.status.code().is_some_and(|code| codes.contains(&code));
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        let mut rows: Vec<String> = if self.is_full_demo || !is_expected {
            text.lines().map(str::to_owned).collect()
        } else {
            excerpt.select_lines(&text)
        };
        rows.extend(output.status.code().filter(|code| *code != 0).map(|code| format!("(exit code {code})")));
        for row in rows {
            print(&format!("{}\n", format!("{OUTPUT_INDENT}{row}").trim_end()))?;
        }
        ensure!(is_expected, "expected exit code {codes:?} from `{line}`, but got {}", output.status);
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
        let line = line.split_once(" # ").map_or(line, |(command, _)| command.trim_end());
        let (line, file) = line.split_once(" > ").map_or((line, None), |(line, file)| (line, Some(file)));
        let mut words = line.split_whitespace();
        let program = sibling_program(words.next().unwrap_or_default())?;
        let mut command = std::process::Command::new(&program);
        clear_settings(command.args(words).current_dir(&self.directory).stdin(Stdio::null()));
        command.env("FAIRPOST_CLUSTER", TRUST_FILE);
        // The openings of the demo's mails must not mix with the user's own.
        command.env("XDG_STATE_HOME", std::path::absolute(self.path("state"))?);
        if let Some(file) = file {
            command.stdout(File::create(self.path(file)).with_context(|| file.to_owned())?);
        } else {
            command.stdout(Stdio::piped());
        }
        let child = Command::from(command).stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let output = child.with_context(|| program.display().to_string())?.wait_with_output().await;
        output.with_context(|| program.display().to_string())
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
        result => result,
    }
}

/// Breaks lines between words, and preserves the spaces that align a table.
fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for paragraph in text.split('\n') {
        let mut line = String::new();
        for word in paragraph.split_inclusive(' ') {
            if !line.is_empty() && line.chars().count() + word.trim_end().chars().count() > columns {
                lines.push(line.trim_end().to_owned());
                line.clear();
            }
            line.push_str(word);
        }
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_wrapped_between_words() {
        assert_eq!(wrap("ä  bc de f\n\nunbroken end", 5), ["ä  bc", "de f", "", "unbroken", "end"]);
    }

    #[test]
    fn an_excerpt_shows_its_lines_in_full() {
        let output = "a  1\n\nb  2\nc  3\n\n";
        assert_eq!(Excerpt::FirstLines(2).select_lines(output), ["a  1", "b  2"]);
        assert_eq!(Excerpt::LastLine.select_lines(output), ["c  3"]);
        assert_eq!(Excerpt::Rows(&["a", "c"]).select_lines(output), ["a  1", "c  3"]);
        let long_line = ["word"; 40].join(" ");
        let rows = Excerpt::FirstLines(1).select_lines(&long_line);
        assert_eq!((rows.len(), rows.join(" ")), (2, long_line));
    }
}
