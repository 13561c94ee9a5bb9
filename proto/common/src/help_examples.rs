//! Keeps the examples in `--help` fit for pasting.

use clap::Command;

/// Clap's default template, up to the text after the options.
const USAGE_AND_OPTIONS: &str = "{before-help}{about-with-newline}\n{usage-heading} {usage}\n\n{all-args}";

/// Stops clap from wrapping the examples of `command` and its subcommands: a shell would run each part of a wrapped
/// line by itself. The examples are the indented lines of the text after the options.
///
/// Clap wraps all of that text, but nothing in a template, so the text up to the last example moves there. Man pages
/// ignore the template, and need the original command.
pub fn unwrapped(command: Command) -> Command {
    let command = command.mut_subcommands(unwrapped);
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let Some(last_example) = lines.iter().rposition(|line| line.starts_with("  ")) else { return command };
    let (examples, prose) = lines.split_at(last_example + 1);
    let template = format!("{USAGE_AND_OPTIONS}\n\n{}{{after-help}}", examples.join("\n"));
    command.help_template(template).after_help(prose.join("\n").trim_start().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prose_is_wrapped_and_examples_are_not() {
        let text = "Example:\n  tool copy --from ${HOME}/first --to second > copy\n\nIt copies the first file to the second.";
        let help = |command: Command, width| command.term_width(width).render_help().to_string();
        let command = || Command::new("copy").about("Copy").after_help(text);
        assert_eq!(help(unwrapped(command()), 100), help(command(), 100));
        assert!(
            help(unwrapped(command()), 30).ends_with(&format!("{}\n", text.replace("to the ", "to\nthe ")))
        );
    }
}
