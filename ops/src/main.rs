//! `fairpostctl`: the operators' command.

mod shared;
mod verbs;

use std::process::ExitCode;

use clap::{ArgMatches, Command, Parser};
use fairpost::arguments::refuse_dash;
use shared::{ERROR, Failure, USAGE, tell};

/// All verbs, in the order of the help.
const VERBS: &[Entry] = &[
    verb::<verbs::init::Init>("init"),
    verb::<verbs::node::Node>("node"),
    verb::<verbs::operator::Operator>("operator"),
    verb::<verbs::proposal::Proposal>("proposal"),
    verb::<verbs::key::Key>("key"),
    verb::<verbs::ca::Ca>("ca"),
    verb::<verbs::status::Status>("status"),
    verb::<verbs::health::Health>("health"),
    verb::<verbs::alarm::Alarm>("alarm"),
    verb::<verbs::change::Change>("change"),
    verb::<verbs::member::Member>("member"),
    verb::<verbs::doctor::Doctor>("doctor"),
    verb::<verbs::upgrade::Upgrade>("upgrade"),
    verb::<verbs::share::Share>("share"),
    verb::<verbs::cert::Cert>("cert"),
    verb::<verbs::debug::Debug>("debug"),
    verb::<verbs::blame::Blame>("blame"),
    verb::<verbs::refusals::Refusals>("refusals"),
    verb::<verbs::bench::Bench>("bench"),
    verb::<verbs::config::Config>("config"),
    verb::<verbs::exchange::Exchange>("exchange"),
    verb::<verbs::evidence::Evidence>("evidence"),
    verb::<verbs::audit::Audit>("audit"),
    verb::<verbs::authority::Authority>("authority"),
    verb::<verbs::backup::Backup>("backup"),
    verb::<verbs::completions::Completions>("completions"),
    verb::<verbs::man::Man>("man"),
];

/// The exit codes of verbs that say how the cluster is.
const EXITS: &str =
    "Exit codes: 0 fine, 1 error, 2 degraded, 3 no quorum, 64 wrong usage, 75 nobody answered.";

/// What a verb does with its arguments. These and its help are what `Parser` derives.
trait Verb: Parser {
    /// Gives what the command exits with.
    fn run(self) -> anyhow::Result<ExitCode>;
}

struct Entry {
    name: &'static str,
    command: fn() -> Command,
    run: fn(&ArgMatches) -> anyhow::Result<ExitCode>,
}

const fn verb<V: Verb>(name: &'static str) -> Entry {
    Entry { name, command: V::command, run: |arguments| V::from_arg_matches(arguments)?.run() }
}

fn main() -> ExitCode {
    let arguments = match refuse_dash(command()).try_get_matches() {
        Ok(arguments) => arguments,
        Err(error) => {
            let code = if error.use_stderr() { USAGE } else { 0 };
            // If nobody reads the message, there is nobody to tell.
            let _ = error.print();
            return code.into();
        }
    };
    let named = arguments
        .subcommand()
        .and_then(|(name, arguments)| Some((VERBS.iter().find(|verb| verb.name == name)?, arguments)));
    // Clap lets no other name pass.
    let Some((verb, arguments)) = named else { return USAGE.into() };
    (verb.run)(arguments).unwrap_or_else(|error| {
        // Without the chain of causes: every error's own text has what it needs of them.
        tell(&error);
        error.downcast_ref::<Failure>().map_or(ERROR, |failure| failure.code).into()
    })
}

/// The whole command, with the help of all verbs.
fn command() -> Command {
    Command::new("fairpostctl")
        .version(env!("CARGO_PKG_VERSION"))
        .about("The operators' command of a Fairpost cluster")
        .after_help(EXITS)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands(VERBS.iter().map(|verb| (verb.command)().name(verb.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_verb_has_an_example() {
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
    fn a_dash_is_a_stream_or_wrong_usage() {
        let parse = |line: &str| {
            refuse_dash(command()).try_get_matches_from(format!("fairpostctl {line}").split(' '))
        };
        for line in
            ["init --dir -", "operator new --out -", "change approve -", "status --cluster -", "man --out -"]
        {
            let error = parse(line).unwrap_err().to_string();
            assert!(error.contains("give a name"), "{line}: {error}");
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
            let sections = include_str!("../../docs/json.md").split("\n## ");
            let mut of_it = sections.filter(|section| section.starts_with(&format!("`{verb}`\n")));
            let found = of_it.next();
            assert!(of_it.next().is_none(), "{verb} is in docs/json.md twice");
            found
        }
        fn check(command: &Command, verb: &str) -> usize {
            let has_form = command.get_arguments().any(|argument| {
                let values = argument.get_possible_values();
                argument.get_long() == Some("output") && values.iter().any(|value| value.get_name() == "json")
            });
            if has_form {
                // Verbs of one group may share a section.
                let (group, last) = verb.rsplit_once(' ').unwrap();
                let shared =
                    section(group).is_some_and(|text| text.contains(&format!("`{last}`: `version`")));
                assert!(shared || section(verb).is_some(), "{verb} is not in docs/json.md");
            }
            let verbs = command.get_subcommands();
            let below = verbs.map(|command| check(command, &format!("{verb} {}", command.get_name())));
            below.sum::<usize>() + usize::from(has_form)
        }
        assert!(check(&command(), "fairpostctl") > 10);
    }
}
