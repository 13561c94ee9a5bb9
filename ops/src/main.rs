//! `fairpostctl`: the command-line tool for operators.

mod cli;
mod commands;

use std::process::ExitCode;

use clap::{ArgMatches, Command, Parser};
use cli::{ERROR, ExitError, USAGE, print_stderr};
use fairpost::internal::path_args::refuse_dash;
use fairpost_common::help_examples;

const SUBCOMMANDS: &[SubcommandEntry] = &[
    subcommand::<commands::init::Init>("init"),
    subcommand::<commands::node::Node>("node"),
    subcommand::<commands::operator::OperatorKeyCommand>("operator"),
    subcommand::<commands::auditor::AuditorKeyCommand>("auditor"),
    subcommand::<commands::proposal::ClusterProposalCommand>("proposal"),
    subcommand::<commands::key::ClusterKeyCommand>("key"),
    subcommand::<commands::ca::Ca>("ca"),
    subcommand::<commands::status::Status>("status"),
    subcommand::<commands::health::Health>("health"),
    subcommand::<commands::alarm::Alarm>("alarm"),
    subcommand::<commands::change::ReconfigurationCommand>("change"),
    subcommand::<commands::member::Member>("member"),
    subcommand::<commands::doctor::Doctor>("doctor"),
    subcommand::<commands::storage::Storage>("storage"),
    subcommand::<commands::upgrade::Upgrade>("upgrade"),
    subcommand::<commands::share::KeyShareCommand>("share"),
    subcommand::<commands::cert::Cert>("cert"),
    subcommand::<commands::debug::Debug>("debug"),
    subcommand::<commands::blame::MisbehaviorCommand>("blame"),
    subcommand::<commands::refusals::ListRefusedSignaturesCommand>("refusals"),
    subcommand::<commands::bench::Bench>("bench"),
    subcommand::<commands::config::Config>("config"),
    subcommand::<commands::exchange::InspectMailsCommand>("exchange"),
    subcommand::<commands::evidence::EvidenceLogCommand>("evidence"),
    subcommand::<commands::audit::Audit>("audit"),
    subcommand::<commands::authority::TrustedCaCommand>("authority"),
    subcommand::<commands::backup::Backup>("backup"),
    subcommand::<commands::completions::Completions>("completions"),
    subcommand::<commands::man::Man>("man"),
];

/// The headings of `--help`, and the subcommands under each. A heading needs several words: scripts that parse the
/// help take a single word for the end of `Commands:`.
const HELP_GROUPS: &[(&str, &[&str])] = &[
    ("Daily checks and backups", &["status", "health", "alarm", "backup"]),
    ("Find and repair a fault", &["doctor", "storage", "exchange", "refusals", "config", "debug"]),
    ("Audit the evidence", &["audit", "evidence", "blame"]),
    ("Reconfigure and upgrade", &["member", "operator", "auditor", "change", "upgrade"]),
    ("Manage keys and certificates", &["share", "key", "cert", "authority"]),
    ("Set up a cluster", &["init", "node", "proposal", "ca", "bench"]),
    ("Shell integration and help", &["completions", "man", "help"]),
];

/// The exit codes of subcommands that report the cluster's health.
const HEALTH_EXIT_CODES: &str =
    "Exit codes: 0 healthy, 1 error, 2 degraded, 3 no quorum, 64 wrong usage, 75 no server answered.";

/// A subcommand. `Parser` derives its arguments and its help.
trait RunCommand: Parser {
    /// Returns the exit code.
    fn run(self) -> anyhow::Result<ExitCode>;
}

struct SubcommandEntry {
    name: &'static str,
    command: fn() -> Command,
    run: fn(&ArgMatches) -> anyhow::Result<ExitCode>,
}

const fn subcommand<V: RunCommand>(name: &'static str) -> SubcommandEntry {
    SubcommandEntry { name, command: V::command, run: |arguments| V::from_arg_matches(arguments)?.run() }
}

fn main() -> ExitCode {
    let arguments = match help_examples::unwrapped(refuse_dash(command())).try_get_matches() {
        Ok(arguments) => arguments,
        Err(error) => {
            let code = if error.use_stderr() { USAGE } else { 0 };
            // A failure to print can't be reported either.
            let _ = error.print();
            return code.into();
        }
    };
    let selected = arguments.subcommand().and_then(|(name, arguments)| {
        Some((SUBCOMMANDS.iter().find(|entry| entry.name == name)?, arguments))
    });
    // Unreachable: clap rejects unknown subcommands.
    let Some((entry, arguments)) = selected else { return USAGE.into() };
    (entry.run)(arguments).unwrap_or_else(|error| {
        // Print no chain of causes, because each error's message already includes its cause.
        print_stderr(&error);
        error.downcast_ref::<ExitError>().map_or(ERROR, |failure| failure.code).into()
    })
}

/// The whole command, with all subcommands.
fn command() -> Command {
    let command = Command::new("fairpostctl")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Administer a Fairpost cluster")
        .after_help(HEALTH_EXIT_CODES)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands(SUBCOMMANDS.iter().map(|entry| (entry.command)().name(entry.name)));
    let template = help_template(&command);
    command.help_template(template)
}

/// Clap can't put subcommands under several headings, so the template lists them itself.
fn help_template(command: &Command) -> String {
    let styles = command.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut text = format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{header}Commands:{header:#}\n");
    for (heading, names) in HELP_GROUPS {
        text.push_str(&format!("\n{header}{heading}:{header:#}\n"));
        for name in *names {
            // Clap adds `help` only when it parses.
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_else(|| "Print the help of a subcommand".into(), ToString::to_string);
            let summary = about.split(". ").next().unwrap_or_default().trim_end_matches('.');
            text.push_str(&format!("  {literal}{name:<11}{literal:#}  {summary}\n"));
        }
    }
    format!("{text}\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subcommand_has_an_example() {
        fn check(command: &Command) {
            if command.get_subcommands().next().is_none() {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                let example = ["Example:\n  fairpostctl ", "Examples:\n  fairpostctl "];
                assert!(example.iter().any(|start| help.contains(start)), "{}", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        command().debug_assert();
        check(&command());
    }

    #[test]
    fn help_lists_each_subcommand_in_one_group() {
        let mut command = command();
        let help = command.render_help().to_string();
        let (_, groups) = help.split_once("\nCommands:\n").unwrap();
        let (groups, _) = groups.split_once("\nOptions:\n").unwrap();
        let rows = groups.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let mut listed: Vec<_> = rows.collect();
        let mut all: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn a_dash_is_a_stream_or_wrong_usage() {
        let parse = |line: &str| {
            refuse_dash(command()).try_get_matches_from(format!("fairpostctl {line}").split(' '))
        };
        for line in
            ["init --dir -", "operator new --out -", "change approve -", "status --cluster -", "man --out -"]
        {
            let error = parse(line).unwrap_err().to_string();
            assert!(error.contains("give a file name"), "{line}: {error}");
        }
        for line in
            ["evidence verify --cluster c -", "share copy --config c --passphrase-file -", "init --dir ./-"]
        {
            parse(line).unwrap();
        }
    }

    #[test]
    fn every_json_form_is_described() {
        fn section(verb: &str) -> Option<&'static str> {
            let sections = include_str!("../../docs/reference/json-fairpostctl.md").split("\n## ");
            let mut matching = sections.filter(|section| section.starts_with(&format!("`{verb}`\n")));
            let found = matching.next();
            assert!(matching.next().is_none(), "{verb} is in docs/reference/json-fairpostctl.md twice");
            found
        }
        fn check(command: &Command, verb: &str) -> usize {
            let has_json_output = command.get_arguments().any(|argument| {
                let values = argument.get_possible_values();
                argument.get_long() == Some("output") && values.iter().any(|value| value.get_name() == "json")
            });
            if has_json_output {
                // Verbs of one group may share a section.
                let (group, last) = verb.rsplit_once(' ').unwrap();
                let is_in_group_section =
                    section(group).is_some_and(|text| text.contains(&format!("subcommand `{last}` prints")));
                assert!(
                    is_in_group_section || section(verb).is_some(),
                    "{verb} is not in docs/reference/json-fairpostctl.md"
                );
            }
            let verbs = command.get_subcommands();
            let counts = verbs.map(|command| check(command, &format!("{verb} {}", command.get_name())));
            counts.sum::<usize>() + usize::from(has_json_output)
        }
        assert!(check(&command(), "fairpostctl") > 10);
    }
}
