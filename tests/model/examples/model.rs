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
    reason = "a developer tool, which may panic on any error"
)]
#![allow(dead_code, reason = "the tests use the rest")]

#[path = "../tests/model/machine/mod.rs"]
mod machine;

use std::path::Path;
use std::time::Instant;

use machine::fair::Logs;
use machine::known::ALL;
use machine::rules::Change;
use machine::trace::describe;
use machine::{Machine, Rule};
use stateright::{Checker as _, HasDiscoveries, Model as _};

const HELP: &str = "--rounds N       how many rounds the Byzantine member may open (default 2)
--verdicts N     2 or 3 (default 2)
--reduced        certificates, acknowledgements, shares and tokens are not separate steps
--merged         like --reduced, and merges equivalent states; checks only property 0
--cut-back       rounds that only some members have may be truncated
--change NAME    removes or adds a rule; repeatable
--properties N         a property: 0 one token, 1 proof, 2 decided, 3 live, 4 everywhere (default all); repeatable
--threads N      (default 2)
--draw FOLDER    draws the counterexample counterexamples";

fn main() {
    let mut args = std::env::args().skip(1);
    let (mut rounds, mut verdicts, mut threads) = (2, 2, 2);
    let (mut changes, mut properties, mut logs) = (vec![], vec![], Logs::Kept);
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
            "--must" => properties.push(Rule::ALL[value().parse::<usize>().unwrap()]),
            "--draw" => return draw(Path::new(&value())),
            _ => panic!("unknown argument {arg}\n{HELP}"),
        }
    }
    if properties.is_empty() {
        properties = Rule::ALL.to_vec();
    }
    let changes: &[Change] = changes.leak();
    let machine = || {
        if merged {
            return Machine::merged(rounds, changes);
        }
        let mut machine = Machine::new(rounds, verdicts, changes).with_properties(&properties);
        (machine.logs, machine.reduced) = (logs, reduced);
        machine
    };
    let started_at = Instant::now();
    let checker = machine().checker().threads(threads).finish_when(HasDiscoveries::Any).spawn_bfs().join();
    let (states, depth) = (checker.unique_state_count(), checker.max_depth());
    println!("{states} states, depth {depth}, {:.1} s", started_at.elapsed().as_secs_f64());
    for (name, path) in checker.discoveries() {
        println!("broken: {name}");
        if merged {
            println!("      merged states do not record who took each step: use --reduced for a trace");
            continue;
        }
        let rule = Rule::ALL.into_iter().find(|rule| rule.name() == name).unwrap();
        let trace = describe(&machine(), rule, path);
        for (number, step) in (1..).zip(&trace.steps) {
            println!("{number:4}. {}", step.sentence);
        }
        println!("      {}", trace.end);
    }
    std::process::exit(i32::from(!checker.discoveries().is_empty()));
}

fn draw(folder: &Path) {
    std::fs::create_dir_all(folder).unwrap();
    for counterexample in &ALL {
        let started_at = Instant::now();
        let (name, found) = (counterexample.name, counterexample.find());
        let (trace, states) = found.unwrap_or_else(|| panic!("{name} has no counterexample"));
        let svg = machine::draw::draw(counterexample.title, &trace);
        std::fs::write(folder.join(format!("{name}.svg")), svg).unwrap();
        println!(
            "## {} ({name}, {states} states, {:.1} s)",
            counterexample.title,
            started_at.elapsed().as_secs_f64()
        );
        for (number, step) in (1..).zip(&trace.steps) {
            println!("{number}. {}", step.sentence);
        }
        println!("\n{}\n", trace.end);
    }
}
