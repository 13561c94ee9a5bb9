//! Extracts the shell commands and their expected results from a page of the manual.
//!
//! # Specification
//!
//! Commands are in indented blocks, and in fenced blocks marked `sh`; fenced blocks in other languages are ignored. An
//! HTML comment before a block changes how it is treated:
//!
//! | Comment | Effect |
//! |---|---|
//! | `<!-- not run: REASON -->` | the block is skipped |
//! | `<!-- no commands -->` | the block contains something other than commands |
//! | `<!-- run on: a host -->` | `tests/package.sh` runs the block, in a separate system |
//! | `<!-- run for: n1 n2 … -->` | the block runs once per name, with that name substituted for the first |
//! | `<!-- run as: ada ben -->` | the block runs once with each operator's key |
//! | `<!-- only with: FILES -->` | the block has no other files and no operator's variables; may precede another comment |
//! | `<!-- test: FUNCTION ARGUMENTS -->` | needs no block: calls a function in `hidden/`, to inject a fault or to check |
//! | `<!-- ends with: 2 -->` | the block's shell must exit with this code instead of 0 |
//! | `<!-- prints -->` | the previous block's expected output: `…` matches any text, or any lines if alone on a line |
//! | `<!-- begins after: PAGE#SECTION -->` | at the top of a page: that section of PAGE, in `docs`, runs first |
//!
//! Any other comment, or a comment without a block, is an error.
//!
//! Read-only commands are retried for a while if their exit code is unexpected, because on a busy machine a server may
//! briefly lose contact with its leader.

/// A block of shell commands, and its expected result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The block's line number in the page.
    pub(crate) line: usize,
    pub(crate) commands: String,
    /// The expected exit code.
    pub(crate) code: i32,
    /// The expected output, if the page shows it.
    pub(crate) prints: Option<Vec<String>>,
}

/// The line before a block that runs with one role's files.
const ONLY_WITH: &str = ". \"$HIDDEN/roles.sh\"; only_with";

/// Commands that change nothing.
const LOOKS: [&str; 7] = [
    ONLY_WITH,
    "fairpostctl status",
    "fairpostctl health",
    "fairpostctl doctor",
    "until fairpostctl health",
    "date ",
    "export ",
];

impl Step {
    /// A call of a function in `hidden/`.
    pub(crate) fn hidden(line: usize, call: &str) -> Self {
        let commands = format!("for file in \"$HIDDEN\"/*.sh; do . \"$file\"; done\nset -x\n{call}");
        Self { line, commands, code: 0, prints: None }
    }

    /// Whether all of its commands are read-only, and so can be retried safely.
    pub(crate) fn is_read_only(&self) -> bool {
        self.commands.lines().all(|line| LOOKS.iter().any(|command| line.starts_with(command)))
    }
}

/// The commands of one page.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// The section that is run before this page.
    pub(crate) after: Option<String>,
    /// The blocks to run, in order.
    pub(crate) steps: Vec<Step>,
    /// The number of command blocks that are skipped.
    pub(crate) left_out: usize,
}

impl Page {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut page = Self::default();
        let mut note: Option<(usize, String)> = None;
        let mut role_line = None;
        let mut lines = text.lines().enumerate().map(|(index, line)| (index + 1, line)).peekable();
        let mut blank = true;
        while let Some((number, line)) = lines.next() {
            let trimmed = line.trim();
            if let Some(comment) =
                trimmed.strip_prefix("<!--").and_then(|rest| rest.strip_suffix("-->")).map(str::trim)
            {
                if let Some((number, note)) = note {
                    return Err(format!("line {number}: no block follows {note:?}"));
                }
                if let Some(after) = comment.strip_prefix("begins after: ") {
                    page.after = Some(after.to_owned());
                } else if let Some(call) = comment.strip_prefix("test: ") {
                    page.steps.push(Step::hidden(number, call));
                } else if let Some(files) = comment.strip_prefix("only with: ") {
                    role_line = Some(format!("{ONLY_WITH} {files}"));
                } else {
                    note = Some((number, comment.to_owned()));
                }
                continue;
            }
            let block = if let Some(language) = trimmed.strip_prefix("```") {
                let inner: Vec<&str> = lines
                    .by_ref()
                    .map(|(_, line)| line)
                    .take_while(|line| !line.trim_start().starts_with("```"))
                    .collect();
                if language != "sh" && note.is_none() {
                    blank = true;
                    continue;
                }
                inner
            } else if blank && line.starts_with("    ") {
                let mut inner = vec![line];
                while let Some((_, line)) =
                    lines.next_if(|(_, line)| line.starts_with("    ") || line.trim().is_empty())
                {
                    inner.push(line);
                }
                inner
            } else {
                blank = trimmed.is_empty();
                if let Some((number, note)) = note.as_ref().filter(|_| !blank) {
                    return Err(format!("line {number}: no block follows {note:?}"));
                }
                continue;
            };
            blank = true;
            let block: Vec<String> = role_line.take().into_iter().chain(dedent(&block)).collect();
            page.add(number, &block, note.take().map(|(_, note)| note).as_deref())
                .map_err(|problem| format!("line {number}: {problem}"))?;
        }
        match note {
            Some((number, note)) => Err(format!("line {number}: no block follows {note:?}")),
            None => Ok(page),
        }
    }

    fn add(&mut self, line: usize, lines: &[String], note: Option<&str>) -> Result<(), String> {
        let commands = lines.join("\n");
        let step = |commands: String, code: i32| Step { line, commands, code, prints: None };
        let note = note.unwrap_or_default();
        let (word, rest) = note.split_once(": ").unwrap_or((note, ""));
        match (word, rest.trim()) {
            ("", _) => self.steps.push(step(commands, 0)),
            ("not run" | "run on", reason) if !reason.is_empty() => self.left_out += 1,
            ("no commands", "") => {}
            ("ends with", code) => {
                let code = code.parse().map_err(|_| format!("{code:?} is no exit code"))?;
                self.steps.push(step(commands, code));
            }
            ("run for", names) => {
                let mut names = names.split_whitespace();
                let first = names.next().ok_or("run for nobody")?;
                self.steps.push(step(commands.clone(), 0));
                self.steps.extend(names.map(|name| step(commands.replace(first, name), 0)));
            }
            ("run as", names) if !names.is_empty() => {
                let run = |name| step(format!("FAIRPOSTCTL_OPERATOR={name}.key\n{commands}"), 0);
                self.steps.extend(names.split_whitespace().map(run));
            }
            ("prints", "") => {
                let last = self.steps.last_mut().ok_or("nothing was run that prints it")?;
                last.prints = Some(lines.to_vec());
            }
            _ => return Err(format!("{note:?} says nothing that is known here")),
        }
        Ok(())
    }
}

/// Converts a heading to its anchor, as GitHub does.
pub(crate) fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|char| char.is_alphanumeric() || matches!(char, ' ' | '-' | '_'));
    kept.map(|char| if char == ' ' { '-' } else { char }).collect()
}

/// Returns the page with all lines outside the section `wanted` blanked, which preserves line numbers. Returns `None`
/// if there is no such section.
pub(crate) fn section(text: &str, wanted: &str) -> Option<String> {
    let (mut inside, mut found) = (false, false);
    let lines = text.lines().map(|line| {
        if line.starts_with("## ") {
            inside = anchor(line) == wanted;
            found |= inside;
        }
        if inside { line } else { "" }
    });
    let kept = lines.collect::<Vec<_>>().join("\n");
    found.then_some(kept)
}

/// Without the indentation that all lines have, and without the blank lines at the end.
fn dedent(lines: &[&str]) -> Vec<String> {
    let indented = |line: &&&str| !line.trim().is_empty();
    let depth = lines.iter().filter(indented).map(|line| line.len() - line.trim_start().len()).min();
    let mut all: Vec<String> =
        lines.iter().map(|line| line.get(depth.unwrap_or(0)..).unwrap_or("").trim_end().to_owned()).collect();
    while all.last().is_some_and(String::is_empty) {
        all.pop();
    }
    all
}

/// Whether the actual output, `printed`, matches the output that the page shows.
pub(crate) fn matches(shown: &[String], printed: &[&str]) -> bool {
    let Some((first, rest)) = shown.split_first() else { return printed.is_empty() };
    if first == "…" {
        return (0..=printed.len()).any(|skipped| matches(rest, &printed[skipped..]));
    }
    let Some((line, others)) = printed.split_first() else { return false };
    line_matches(first, line) && matches(rest, others)
}

fn line_matches(shown: &str, line: &str) -> bool {
    let parts: Vec<&str> = shown.split('…').collect();
    let (Some(first), Some(last)) = (parts.first(), parts.last()) else { return false };
    if parts.len() == 1 {
        return shown.trim_end() == line.trim_end();
    }
    let Some(mut rest) = line.strip_prefix(first) else { return false };
    for part in &parts[1..parts.len() - 1] {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

#[test]
fn an_annotation_applies_to_the_next_block() {
    let page = Page::parse(
        "<!-- begins after: other.md#one -->\n# Title\n\n    true\n    # two\n\ntext\n    wrapped\n\n\
         <!-- ends with: 2 -->\n\n       exit 2\n\n<!-- prints -->\n\n    a…\n    …\n\n\
         <!-- not run: needs a moon -->\n\n    fly\n\n<!-- run for: n1 n2 -->\n\n    echo n1\n\n\
         ```rust\nfn main() {}\n```\n\n```sh\nfalse\n```\n",
    )
    .unwrap();
    assert_eq!((page.after.as_deref(), page.left_out), (Some("other.md#one"), 1));
    let commands: Vec<&str> = page.steps.iter().map(|step| step.commands.as_str()).collect();
    assert_eq!(commands, ["true\n# two", "exit 2", "echo n1", "echo n2", "false"]);
    assert_eq!(page.steps[1].prints, Some(vec!["a…".to_owned(), "…".to_owned()]));
    assert_eq!(page.steps.iter().map(|step| step.code).collect::<Vec<_>>(), [0, 2, 0, 0, 0]);

    for wrong in [
        "<!-- not run -->\n\n    fly\n",
        "<!-- ends with: two -->\n\n    x\n",
        "<!-- ends wiht: 2 -->\n\n    x\n",
        "<!-- not run: a moon -->\n\ntext\n",
        "<!-- prints -->\n\n    nothing before\n",
        "<!-- not run: a moon -->\n",
    ] {
        assert!(Page::parse(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn a_section_keeps_its_line_numbers() {
    let text = "# Title\n\n    true\n\n## One & only\n\n    false\n\n### Below\n\n## Next\n";
    let kept = section(text, "one--only").unwrap();
    assert_eq!(kept, "\n\n\n\n## One & only\n\n    false\n\n### Below\n\n");
    assert_eq!(section(text, "below"), None);
}

#[test]
fn output_is_compared_line_by_line() {
    let shown: Vec<String> =
        ["…", "state    fine", "quorum   3 of …, … usable", "…"].map(str::to_owned).into();
    assert!(matches(&shown, &["cluster", "state    fine", "quorum   3 of 4, 4 usable"]));
    assert!(matches(&shown, &["state    fine", "quorum   3 of 4, 4 usable", "", "more"]));
    assert!(!matches(&shown, &["cluster", "state    degraded", "quorum   3 of 4, 4 usable"]));
    assert!(!matches(&shown, &["state    fine", "quorum   3 of 4, 4 usable now"]));
    assert!(!matches(&["a".to_owned()], &["a", "b"]));
}

#[test]
fn read_only_steps_are_recognized() {
    let looks =
        |commands: &str| Step { line: 1, commands: commands.into(), code: 0, prints: None }.is_read_only();
    assert!(looks("until fairpostctl health --dir demo; do sleep 1; done\nfairpostctl status --dir demo"));
    assert!(!looks("fairpostctl health --dir demo\nsystemctl restart fairpostd@n1"));
    assert!(!looks("fairpostctl member drain n1"));
}
