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
    pub(crate) expected_output: Option<Vec<String>>,
}

/// The line before a block that runs with one role's files.
const ONLY_WITH: &str = ". \"$HIDDEN/roles.sh\"; only_with";

/// The prefixes of commands that change nothing.
const READ_ONLY_COMMANDS: [&str; 7] = [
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
        Self { line, commands, code: 0, expected_output: None }
    }

    /// Whether all of its commands are read-only, and so can be retried safely.
    pub(crate) fn is_read_only(&self) -> bool {
        self.commands.lines().all(|line| READ_ONLY_COMMANDS.iter().any(|command| line.starts_with(command)))
    }
}

/// The commands of one page.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// The section that is run before this page.
    pub(crate) prerequisite: Option<String>,
    /// The blocks to run, in order.
    pub(crate) steps: Vec<Step>,
    /// The number of command blocks that are skipped.
    pub(crate) skipped_blocks: usize,
}

impl Page {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut page = Self::default();
        let mut annotation: Option<(usize, String)> = None;
        let mut role_line = None;
        let mut lines = text.lines().enumerate().map(|(index, line)| (index + 1, line)).peekable();
        let mut follows_blank_line = true;
        while let Some((number, line)) = lines.next() {
            let trimmed = line.trim();
            if let Some(comment) =
                trimmed.strip_prefix("<!--").and_then(|rest| rest.strip_suffix("-->")).map(str::trim)
            {
                if let Some((number, annotation)) = annotation {
                    return Err(format!("line {number}: no block follows {annotation:?}"));
                }
                if let Some(prerequisite) = comment.strip_prefix("begins after: ") {
                    page.prerequisite = Some(prerequisite.to_owned());
                } else if let Some(call) = comment.strip_prefix("test: ") {
                    page.steps.push(Step::hidden(number, call));
                } else if let Some(files) = comment.strip_prefix("only with: ") {
                    role_line = Some(format!("{ONLY_WITH} {files}"));
                } else {
                    annotation = Some((number, comment.to_owned()));
                }
                continue;
            }
            let block = if let Some(language) = trimmed.strip_prefix("```") {
                let inner: Vec<&str> = lines
                    .by_ref()
                    .map(|(_, line)| line)
                    .take_while(|line| !line.trim_start().starts_with("```"))
                    .collect();
                if language != "sh" && annotation.is_none() {
                    follows_blank_line = true;
                    continue;
                }
                inner
            } else if follows_blank_line && line.starts_with("    ") {
                let mut inner = vec![line];
                while let Some((_, line)) =
                    lines.next_if(|(_, line)| line.starts_with("    ") || line.trim().is_empty())
                {
                    inner.push(line);
                }
                inner
            } else {
                follows_blank_line = trimmed.is_empty();
                if let Some((number, annotation)) = annotation.as_ref().filter(|_| !follows_blank_line) {
                    return Err(format!("line {number}: no block follows {annotation:?}"));
                }
                continue;
            };
            follows_blank_line = true;
            let block: Vec<String> = role_line.take().into_iter().chain(dedent(&block)).collect();
            page.add(number, &block, annotation.take().map(|(_, annotation)| annotation).as_deref())
                .map_err(|problem| format!("line {number}: {problem}"))?;
        }
        match annotation {
            Some((number, annotation)) => Err(format!("line {number}: no block follows {annotation:?}")),
            None => Ok(page),
        }
    }

    fn add(&mut self, line: usize, lines: &[String], annotation: Option<&str>) -> Result<(), String> {
        let commands = lines.join("\n");
        let step = |commands: String, code: i32| Step { line, commands, code, expected_output: None };
        let annotation = annotation.unwrap_or_default();
        let (keyword, rest) = annotation.split_once(": ").unwrap_or((annotation, ""));
        match (keyword, rest.trim()) {
            ("", _) => self.steps.push(step(commands, 0)),
            ("not run" | "run on", reason) if !reason.is_empty() => self.skipped_blocks += 1,
            ("no commands", "") => {}
            ("ends with", code) => {
                let code = code.parse().map_err(|_| format!("{code:?} is no exit code"))?;
                self.steps.push(step(commands, code));
            }
            ("run for", names) => {
                let mut names = names.split_whitespace();
                let first = names.next().ok_or("`run for` has no names")?;
                self.steps.push(step(commands.clone(), 0));
                self.steps.extend(names.map(|name| step(commands.replace(first, name), 0)));
            }
            ("run as", names) if !names.is_empty() => {
                let run = |name| step(format!("FAIRPOSTCTL_OPERATOR={name}.key\n{commands}"), 0);
                self.steps.extend(names.split_whitespace().map(run));
            }
            ("prints", "") => {
                let last = self.steps.last_mut().ok_or("`prints` follows no block of commands")?;
                last.expected_output = Some(lines.to_vec());
            }
            _ => return Err(format!("unknown annotation {annotation:?}")),
        }
        Ok(())
    }
}

/// Converts a heading to its anchor, as GitHub does.
pub(crate) fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let allowed = text.chars().filter(|char| char.is_alphanumeric() || matches!(char, ' ' | '-' | '_'));
    allowed.map(|char| if char == ' ' { '-' } else { char }).collect()
}

/// Returns the page with all lines outside the section `wanted` blanked, which preserves line numbers. Returns `None`
/// if there is no such section.
pub(crate) fn section(text: &str, wanted: &str) -> Option<String> {
    let (mut is_in_section, mut has_section) = (false, false);
    let lines = text.lines().map(|line| {
        if line.starts_with("## ") {
            is_in_section = anchor(line) == wanted;
            has_section |= is_in_section;
        }
        if is_in_section { line } else { "" }
    });
    let blanked = lines.collect::<Vec<_>>().join("\n");
    has_section.then_some(blanked)
}

/// Removes the common indentation, and trailing blank lines.
fn dedent(lines: &[&str]) -> Vec<String> {
    let has_text = |line: &&&str| !line.trim().is_empty();
    let depth = lines.iter().filter(has_text).map(|line| line.len() - line.trim_start().len()).min();
    let mut dedented: Vec<String> =
        lines.iter().map(|line| line.get(depth.unwrap_or(0)..).unwrap_or("").trim_end().to_owned()).collect();
    while dedented.last().is_some_and(String::is_empty) {
        dedented.pop();
    }
    dedented
}

/// Whether the output `printed` matches what the page shows.
pub(crate) fn matches(expected: &[String], printed: &[&str]) -> bool {
    let Some((first, rest)) = expected.split_first() else { return printed.is_empty() };
    if first == "…" {
        return (0..=printed.len()).any(|skipped| matches(rest, &printed[skipped..]));
    }
    let Some((line, others)) = printed.split_first() else { return false };
    line_matches(first, line) && matches(rest, others)
}

fn line_matches(expected: &str, line: &str) -> bool {
    let parts: Vec<&str> = expected.split('…').collect();
    let (Some(first), Some(last)) = (parts.first(), parts.last()) else { return false };
    if parts.len() == 1 {
        return expected.trim_end() == line.trim_end();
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
    assert_eq!((page.prerequisite.as_deref(), page.skipped_blocks), (Some("other.md#one"), 1));
    let commands: Vec<&str> = page.steps.iter().map(|step| step.commands.as_str()).collect();
    assert_eq!(commands, ["true\n# two", "exit 2", "echo n1", "echo n2", "false"]);
    assert_eq!(page.steps[1].expected_output, Some(vec!["a…".to_owned(), "…".to_owned()]));
    assert_eq!(page.steps.iter().map(|step| step.code).collect::<Vec<_>>(), [0, 2, 0, 0, 0]);

    for invalid in [
        "<!-- not run -->\n\n    fly\n",
        "<!-- ends with: two -->\n\n    x\n",
        "<!-- ends wiht: 2 -->\n\n    x\n",
        "<!-- not run: a moon -->\n\ntext\n",
        "<!-- prints -->\n\n    nothing before\n",
        "<!-- not run: a moon -->\n",
    ] {
        assert!(Page::parse(invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn a_section_keeps_its_line_numbers() {
    let text = "# Title\n\n    true\n\n## One & only\n\n    false\n\n### Below\n\n## Next\n";
    let blanked = section(text, "one--only").unwrap();
    assert_eq!(blanked, "\n\n\n\n## One & only\n\n    false\n\n### Below\n\n");
    assert_eq!(section(text, "below"), None);
}

#[test]
fn output_is_compared_line_by_line() {
    let expected: Vec<String> =
        ["…", "state    fine", "quorum   3 of …, … usable", "…"].map(str::to_owned).into();
    assert!(matches(&expected, &["cluster", "state    fine", "quorum   3 of 4, 4 usable"]));
    assert!(matches(&expected, &["state    fine", "quorum   3 of 4, 4 usable", "", "more"]));
    assert!(!matches(&expected, &["cluster", "state    degraded", "quorum   3 of 4, 4 usable"]));
    assert!(!matches(&expected, &["state    fine", "quorum   3 of 4, 4 usable now"]));
    assert!(!matches(&["a".to_owned()], &["a", "b"]));
}

#[test]
fn read_only_steps_are_recognized() {
    let is_read_only = |commands: &str| {
        Step { line: 1, commands: commands.into(), code: 0, expected_output: None }.is_read_only()
    };
    assert!(is_read_only(
        "until fairpostctl health --dir demo; do sleep 1; done\nfairpostctl status --dir demo"
    ));
    assert!(!is_read_only("fairpostctl health --dir demo\nsystemctl restart fairpostd@n1"));
    assert!(!is_read_only("fairpostctl member drain n1"));
}
