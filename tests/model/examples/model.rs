//! A command-line tool that model-checks the release protocol, and prints or draws the counterexample for each disabled
//! rule:
//!
//! ```text
//! cargo run -p fairpost-model --example model -- --rounds 3 --reduced --must 0 --must 1
//! cargo run -p fairpost-model --example model -- --draw target/traces
//! ```

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a tool for those who work on Fairpost: what goes wrong ends it"
)]
#![allow(dead_code, reason = "the tests use the rest")]

#[path = "../tests/model/machine/mod.rs"]
mod machine;

use std::path::Path;
use std::time::Instant;

use machine::fair::Logs;
use machine::known::ALL;
use machine::rules::Change;
use machine::trace::tell;
use machine::{Machine, Rule};
use stateright::{Checker as _, HasDiscoveries, Model as _};

const HELP: &str = "--rounds N       that the liar may have opened (2)
--verdicts N     2 or 3 (2)
--reduced        certificates, acknowledgements, shares and tokens are no steps
--merged         the same, with states as one that differ in nothing that can still matter; for never two tokens
--cut-back       logs may lose what only some have had
--change NAME    a rule that is left out or put in; may be given again
--must N         0 one token, 1 proof, 2 decided, 3 live, 4 everywhere (all); may be given again
--threads N      (2)
--draw FOLDER    draws the known traces";

fn main() {
    let mut args = std::env::args().skip(1);
    let (mut rounds, mut verdicts, mut threads) = (2, 2, 2);
    let (mut changes, mut must, mut logs) = (vec![], vec![], Logs::Kept);
    let (mut reduced, mut merged) = (false, false);
    while let Some(arg) = args.next() {
        let mut value = || args.next().unwrap_or_else(|| panic!("{arg} takes a value\n{HELP}"));
        match arg.as_str() {
            "--rounds" => rounds = value().parse().unwrap(),
            "--verdicts" => verdicts = value().parse().unwrap(),
            "--threads" => threads = value().parse().unwrap(),
            "--reduced" => reduced = true,
            "--cut-back" => logs = Logs::CutBack,
            "--merged" => merged = true,
            "--change" => {
                let name = value();
                changes.push(Change::ALL.into_iter().find(|change| change.name() == name).unwrap());
            }
            "--must" => must.push(Rule::ALL[value().parse::<usize>().unwrap()]),
            "--draw" => return draw(Path::new(&value())),
            _ => panic!("{arg}?\n{HELP}"),
        }
    }
    if must.is_empty() {
        must = Rule::ALL.to_vec();
    }
    let changes: &[Change] = changes.leak();
    let machine = || {
        if merged {
            return Machine::merged(rounds, changes);
        }
        let mut machine = Machine::new(rounds, verdicts, changes).must(&must);
        (machine.logs, machine.reduced) = (logs, reduced);
        machine
    };
    let begun = Instant::now();
    let checker = machine().checker().threads(threads).finish_when(HasDiscoveries::Any).spawn_bfs().join();
    let (states, depth) = (checker.unique_state_count(), checker.max_depth());
    println!("{states} states, depth {depth}, {:.1} s", begun.elapsed().as_secs_f64());
    for (name, path) in checker.discoveries() {
        println!("broken: {name}");
        if merged {
            println!("      who did what is lost where states are merged: look at it with --reduced");
            continue;
        }
        let rule = Rule::ALL.into_iter().find(|rule| rule.name() == name).unwrap();
        let trace = tell(&machine(), rule, path);
        for (number, step) in (1..).zip(&trace.steps) {
            println!("{number:4}. {}", step.long);
        }
        println!("      {}", trace.end);
    }
    std::process::exit(i32::from(!checker.discoveries().is_empty()));
}

fn draw(folder: &Path) {
    std::fs::create_dir_all(folder).unwrap();
    for known in &ALL {
        let begun = Instant::now();
        let (name, found) = (known.name, known.find());
        let (trace, states) = found.unwrap_or_else(|| panic!("{name} breaks nothing"));
        let drawn = machine::draw::draw(known.title, &trace);
        std::fs::write(folder.join(format!("{name}.svg")), drawn).unwrap();
        println!("## {} ({name}, {states} states, {:.1} s)", known.title, begun.elapsed().as_secs_f64());
        for (number, step) in (1..).zip(&trace.steps) {
            println!("{number}. {}", step.long);
        }
        println!("\n{}\n", trace.end);
    }
}
