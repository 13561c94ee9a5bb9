//! Describes a counterexample in English sentences.

use stateright::Path;

use super::fair::{self, Stuck};
use super::rules::{Change, LIAR};
use super::state::{EXPIRED, HONEST, Member, RELEASED, State, Verdict};
use super::{Machine, Rule, Step};

/// One step of a trace.
pub(crate) struct Told {
    /// The acting member: 0, 1 or 2, numbered in order of first appearance.
    pub(crate) who: usize,
    /// The verdict that the step concerns, or 0.
    pub(crate) verdict: Verdict,
    /// A one-letter symbol for the kind of step.
    pub(crate) mark: char,
    /// A short description of the member's action.
    pub(crate) short: String,
    /// A short description of what the Byzantine member contributes to the step, if anything.
    pub(crate) lie: Option<String>,
    /// Both descriptions as one sentence.
    pub(crate) long: String,
}

/// A counterexample: a path to a state that violates a property.
pub(crate) struct Trace {
    pub(crate) steps: Vec<Told>,
    /// A description of the violation.
    pub(crate) end: String,
}

pub(crate) const fn name(verdict: Verdict) -> &'static str {
    match verdict {
        0 => "none",
        RELEASED => "Released",
        EXPIRED => "Expired",
        _ => "Withdrawn",
    }
}

/// The name of an honest member, or of the Byzantine one.
pub(crate) fn member(who: usize) -> &'static str {
    ["n1", "n2", "n3", "the liar"][who]
}

fn list(who: &[usize]) -> String {
    let mut names: Vec<&str> = who.iter().map(|who| member(*who)).collect();
    names.sort_unstable();
    match names.split_last() {
        None => "nobody".into(),
        Some((last, [])) => (*last).into(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

/// Who is who: names by the members' places.
struct Names {
    by_place: [usize; HONEST],
    known: usize,
}

impl Names {
    fn of(&mut self, place: usize) -> usize {
        if self.by_place[place] == usize::MAX {
            self.by_place[place] = self.known;
            self.known += 1;
        }
        self.by_place[place]
    }

    fn those(&mut self, places: impl IntoIterator<Item = usize>) -> Vec<usize> {
        places.into_iter().map(|place| if place == HONEST { HONEST } else { self.of(place) }).collect()
    }
}

/// A path from the model's initial state.
pub(crate) type Way = Path<State, (usize, Step)>;

/// Describes the steps of `path`, and how its last state violates `rule`.
pub(crate) fn tell(machine: &Machine, rule: Rule, path: Way) -> Trace {
    let path = path.into_vec();
    let mut state = path.first().map(|(state, _)| state.clone()).unwrap_or_default();
    let mut names = Names { by_place: [usize::MAX; HONEST], known: 0 };
    let mut told = Vec::new();
    for (place, step) in path.into_iter().filter_map(|(_, step)| step) {
        for part in machine.parts(&state, place, step) {
            told.push(one(machine, &state, &mut names, place, part));
            state = machine.after(&state, (place, part));
        }
        let order = state.sort();
        names.by_place = order.map(|before| names.by_place[before]);
    }
    if machine.reduced {
        let worst = machine.worst(rule, &state).map_or_else(Vec::new, |(_, steps)| steps);
        for (place, step) in worst {
            told.push(one(machine, &state, &mut names, place, step));
            state = machine.after(&state, (place, step));
        }
    }
    let end = end(machine, rule, &state, &mut names);
    Trace { steps: told, end }
}

fn one(machine: &Machine, state: &State, names: &mut Names, place: usize, step: Step) -> Told {
    let who = names.of(place);
    let quorum = machine.rules.quorum();
    let (verdict, short, lie): (Verdict, String, Option<String>) = match step {
        Step::Vote(1, verdict) => (
            verdict,
            format!("votes {} in round 1", name(verdict)),
            Some(format!("shows {} round 1: {}", member(who), name(verdict))),
        ),
        Step::Vote(round, verdict) => {
            let mut authors = Vec::new();
            state.sets(round, &machine.rules, |set| {
                let made = machine.rules.opened(set.map(|(_, statement)| statement)).has(verdict);
                let by: Vec<usize> =
                    set.iter().filter(|(_, told)| told.is_there()).map(|(author, _)| *author).collect();
                if made && (authors.is_empty() || authors.contains(&HONEST) && !by.contains(&HONEST)) {
                    authors = by;
                }
            });
            let by = match authors.as_slice() {
                [] => "the oaths".into(),
                authors => format!("statements of {}", list(&names.those(authors.iter().copied()))),
            };
            let lie = format!("opens round {round} for {}: {}, from {by}", member(who), name(verdict));
            (verdict, format!("votes {} in round {round}", name(verdict)), Some(lie))
        }
        Step::Certify(round, verdict) => {
            let helped = state.votes(round, verdict) - LIAR < quorum;
            let lie =
                helped.then(|| format!("votes {} in round {round}, towards {}", name(verdict), member(who)));
            (verdict, format!("stores the certificate of {}, round {round}", name(verdict)), lie)
        }
        Step::State(round, statement) => {
            let held = match statement.certificate() {
                Some((held, verdict)) => format!("with the certificate of {}, round {held}", name(verdict)),
                None => "no certificate".into(),
            };
            let receipt = if statement.receipt() { "a receipt in time" } else { "no receipt" };
            (0, format!("promises round {round}; states {held}, {receipt}"), None)
        }
        Step::Acknowledge(round, verdict) => {
            (verdict, format!("acknowledges {}, round {round}", name(verdict)), None)
        }
        Step::Share(round, verdict) => {
            let few = state.acknowledgements(round, verdict) - LIAR < quorum;
            let helped = round > 1
                && few
                && !machine.rules.is(Change::NoAcknowledgements)
                && !machine.rules.is(Change::PromisesSuffice);
            let lie = helped
                .then(|| format!("acknowledges {}, round {round}, towards {}", name(verdict), member(who)));
            (verdict, format!("gives its share for {}, by round {round}", name(verdict)), lie)
        }
        Step::Combine(verdict) => {
            let helped = state.shares(verdict) - LIAR < quorum;
            let lie = helped.then(|| format!("gives {} its share for {}", member(who), name(verdict)));
            (verdict, format!("makes the token: {}", name(verdict)), lie)
        }
        // It was taken apart.
        Step::Promise(..) => (0, String::new(), None),
        Step::Lose => (0, "loses its witness store, and goes on".into(), None),
    };
    let long = match &lie {
        Some(lie) => format!("The liar {lie}; {} {short}.", member(who)),
        None => format!("{} {short}.", member(who)),
    };
    let mark = match step {
        Step::Vote(..) => 'V',
        Step::Certify(..) => 'C',
        Step::State(..) | Step::Promise(..) => 'P',
        Step::Acknowledge(..) => 'A',
        Step::Share(..) => 'S',
        Step::Combine(..) => 'T',
        Step::Lose => '×',
    };
    Told { who, verdict, mark, short, lie, long }
}

fn end(machine: &Machine, rule: Rule, state: &State, names: &mut Names) -> String {
    let places = |all: &State, which: &dyn Fn(&Member) -> bool| -> Vec<usize> {
        (0..HONEST).filter(|place| which(&all.members[*place])).collect()
    };
    let tokens: Vec<Verdict> = machine.combined(state).iter().collect();
    let mut sharers = |verdict: Verdict| {
        let mut who = places(state, &|member| member.shared.has(verdict));
        who.truncate(machine.rules.quorum() - LIAR);
        let who = names.those(who.into_iter().chain([HONEST]));
        format!("{} for {}", list(&who), name(verdict))
    };
    match rule {
        Rule::OneToken => {
            let all: Vec<String> = tokens.iter().map(|verdict| sharers(*verdict)).collect();
            format!("Two tokens: there are shares of {}.", all.join(", and of "))
        }
        Rule::Proof => {
            let verdict = tokens[0];
            let sharers = sharers(verdict);
            let proves = names.those(places(state, &|member| member.proves(verdict)));
            format!(
                "An opening without proof: there are shares of {sharers}, and {} the certificate.",
                match proves.as_slice() {
                    [] => "no honest member has".into(),
                    those => format!("only {} has", list(those)),
                }
            )
        }
        Rule::Decided => {
            let (Some(verdict), Some(end)) =
                (tokens.first(), fair::ends(machine, state).find_map(Result::ok))
            else {
                return String::new();
            };
            format!("There may be a token for {}, and it ends with one for {}.", name(*verdict), name(end))
        }
        Rule::Live | Rule::Everywhere => {
            let stuck = fair::ends(machine, state).find_map(Result::err);
            stuck.map_or_else(String::new, |stuck| wedge(machine, &stuck, names))
        }
    }
}

fn wedge(machine: &Machine, stuck: &Stuck, names: &mut Names) -> String {
    let Stuck { left: (last, verdict), round, members } = stuck;
    let mut why = vec![format!(
        "The liar falls silent, and the logs of the honest end with round {last}: {}",
        name(*verdict)
    )];
    if *round > machine.rules.rounds() + 2 {
        why.push("however many rounds follow, none gets a token".into());
        return format!("{}.", why.join("; "));
    }
    for (place, Member { witness, token, .. }) in members.iter().enumerate() {
        if witness.stated(*round).is_there() {
            continue;
        }
        let name = member(names.of(place));
        why.push(if witness.promised() > *round {
            format!("{name} states nothing for round {round}, having promised round {}", witness.promised())
        } else if *token != 0 {
            format!("{name} states nothing for round {round}, having the token")
        } else {
            format!("{name} states nothing for round {round}")
        });
    }
    why.push(format!("so round {round} is never opened"));
    format!("{}.", why.join("; "))
}
