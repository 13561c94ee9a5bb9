//! Describes a counterexample in English sentences.

use stateright::Path;

use super::fair::{self, Stall};
use super::rules::{BYZANTINE, Change};
use super::state::{EXPIRED, HONEST, Member, RELEASED, State, Verdict};
use super::{Machine, Rule, Step};

/// One step of a trace.
pub(crate) struct StepDescription {
    /// The acting member: 0, 1 or 2, numbered in order of first appearance.
    pub(crate) actor: usize,
    /// The verdict that the step concerns, or 0.
    pub(crate) verdict: Verdict,
    /// A one-letter symbol for the kind of step.
    pub(crate) mark: char,
    /// A short description of the member's action.
    pub(crate) action: String,
    /// A short description of what the Byzantine member contributes to the step, if anything.
    pub(crate) byzantine_action: Option<String>,
    /// Both descriptions as one sentence.
    pub(crate) sentence: String,
}

/// A counterexample: a path to a state that violates a property.
pub(crate) struct Trace {
    pub(crate) steps: Vec<StepDescription>,
    /// A description of the violation.
    pub(crate) end: String,
}

pub(crate) const fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        0 => "none",
        RELEASED => "Released",
        EXPIRED => "Expired",
        _ => "Withdrawn",
    }
}

/// The name of an honest member, or of the Byzantine one.
pub(crate) fn member(actor: usize) -> &'static str {
    ["n1", "n2", "n3", "the liar"][actor]
}

fn list_members(members: &[usize]) -> String {
    let mut names: Vec<&str> = members.iter().map(|number| member(*number)).collect();
    names.sort_unstable();
    match names.split_last() {
        None => "nobody".into(),
        Some((last, [])) => (*last).into(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

/// Numbers the members in order of first appearance, although sorting changes their indexes.
struct MemberNumbers {
    by_index: [usize; HONEST],
    assigned_count: usize,
}

impl MemberNumbers {
    fn assign(&mut self, index: usize) -> usize {
        if self.by_index[index] == usize::MAX {
            self.by_index[index] = self.assigned_count;
            self.assigned_count += 1;
        }
        self.by_index[index]
    }

    fn assign_all(&mut self, indexes: impl IntoIterator<Item = usize>) -> Vec<usize> {
        indexes.into_iter().map(|index| if index == HONEST { HONEST } else { self.assign(index) }).collect()
    }
}

/// A path from the model's initial state.
pub(crate) type ModelPath = Path<State, (usize, Step)>;

/// Describes the steps of `path`, and how its last state violates `rule`.
pub(crate) fn describe(machine: &Machine, rule: Rule, path: ModelPath) -> Trace {
    let path = path.into_vec();
    let mut state = path.first().map(|(state, _)| state.clone()).unwrap_or_default();
    let mut numbers = MemberNumbers { by_index: [usize::MAX; HONEST], assigned_count: 0 };
    let mut descriptions = Vec::new();
    for (index, step) in path.into_iter().filter_map(|(_, step)| step) {
        for part in machine.expand(&state, index, step) {
            descriptions.push(describe_step(machine, &state, &mut numbers, index, part));
            state = machine.apply(&state, (index, part));
        }
        let order = state.sort();
        numbers.by_index = order.map(|before| numbers.by_index[before]);
    }
    if machine.reduced {
        let deferred_steps = machine.find_violation(rule, &state).map_or_else(Vec::new, |(_, steps)| steps);
        for (index, step) in deferred_steps {
            descriptions.push(describe_step(machine, &state, &mut numbers, index, step));
            state = machine.apply(&state, (index, step));
        }
    }
    let end = describe_violation(machine, rule, &state, &mut numbers);
    Trace { steps: descriptions, end }
}

fn describe_step(
    machine: &Machine,
    state: &State,
    numbers: &mut MemberNumbers,
    index: usize,
    step: Step,
) -> StepDescription {
    let actor = numbers.assign(index);
    let quorum = machine.rules.quorum();
    let (verdict, action, byzantine_action): (Verdict, String, Option<String>) = match step {
        Step::Vote(1, verdict) => (
            verdict,
            format!("votes {} in round 1", verdict_name(verdict)),
            Some(format!("shows {} round 1: {}", member(actor), verdict_name(verdict))),
        ),
        Step::Vote(round, verdict) => {
            let mut authors = Vec::new();
            state.for_each_statement_set(round, &machine.rules, |set| {
                let opens_verdict = machine.rules.opened(set.map(|(_, statement)| statement)).has(verdict);
                let set_authors: Vec<usize> = set
                    .iter()
                    .filter(|(_, statement)| statement.is_present())
                    .map(|(author, _)| *author)
                    .collect();
                if opens_verdict
                    && (authors.is_empty() || authors.contains(&HONEST) && !set_authors.contains(&HONEST))
                {
                    authors = set_authors;
                }
            });
            let source = match authors.as_slice() {
                [] => "the oaths".into(),
                authors => {
                    format!("statements of {}", list_members(&numbers.assign_all(authors.iter().copied())))
                }
            };
            let byzantine_action = format!(
                "opens round {round} for {}: {}, from {source}",
                member(actor),
                verdict_name(verdict)
            );
            (verdict, format!("votes {} in round {round}", verdict_name(verdict)), Some(byzantine_action))
        }
        Step::Certify(round, verdict) => {
            let needs_byzantine = state.votes(round, verdict) - BYZANTINE < quorum;
            let byzantine_action = needs_byzantine.then(|| {
                format!("votes {} in round {round}, towards {}", verdict_name(verdict), member(actor))
            });
            (
                verdict,
                format!("stores the certificate of {}, round {round}", verdict_name(verdict)),
                byzantine_action,
            )
        }
        Step::State(round, statement) => {
            let certificate = match statement.certificate() {
                Some((certified_round, verdict)) => {
                    format!("with the certificate of {}, round {certified_round}", verdict_name(verdict))
                }
                None => "no certificate".into(),
            };
            let receipt = if statement.receipt() { "a receipt in time" } else { "no receipt" };
            (0, format!("promises round {round}; states {certificate}, {receipt}"), None)
        }
        Step::Acknowledge(round, verdict) => {
            (verdict, format!("acknowledges {}, round {round}", verdict_name(verdict)), None)
        }
        Step::Share(round, verdict) => {
            let lacks_acknowledgements = state.acknowledgements(round, verdict) - BYZANTINE < quorum;
            let needs_byzantine = round > 1
                && lacks_acknowledgements
                && !machine.rules.is(Change::NoAcknowledgements)
                && !machine.rules.is(Change::PromisesSuffice);
            let byzantine_action = needs_byzantine.then(|| {
                format!("acknowledges {}, round {round}, towards {}", verdict_name(verdict), member(actor))
            });
            (
                verdict,
                format!("gives its share for {}, by round {round}", verdict_name(verdict)),
                byzantine_action,
            )
        }
        Step::Combine(verdict) => {
            let needs_byzantine = state.shares(verdict) - BYZANTINE < quorum;
            let byzantine_action = needs_byzantine
                .then(|| format!("gives {} its share for {}", member(actor), verdict_name(verdict)));
            (verdict, format!("makes the token: {}", verdict_name(verdict)), byzantine_action)
        }
        // `Machine::expand` has replaced this step by its parts.
        Step::Promise(..) => (0, String::new(), None),
        Step::Lose => (0, "loses its witness store, and goes on".into(), None),
    };
    let sentence = match &byzantine_action {
        Some(byzantine_action) => format!("The liar {byzantine_action}; {} {action}.", member(actor)),
        None => format!("{} {action}.", member(actor)),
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
    StepDescription { actor, verdict, mark, action, byzantine_action, sentence }
}

fn describe_violation(machine: &Machine, rule: Rule, state: &State, numbers: &mut MemberNumbers) -> String {
    let indexes = |state: &State, predicate: &dyn Fn(&Member) -> bool| -> Vec<usize> {
        (0..HONEST).filter(|index| predicate(&state.members[*index])).collect()
    };
    let tokens: Vec<Verdict> = machine.verdicts_with_token(state).iter().collect();
    let mut describe_shares = |verdict: Verdict| {
        let mut sharers = indexes(state, &|member| member.shared.has(verdict));
        sharers.truncate(machine.rules.quorum() - BYZANTINE);
        let sharers = numbers.assign_all(sharers.into_iter().chain([HONEST]));
        format!("{} for {}", list_members(&sharers), verdict_name(verdict))
    };
    match rule {
        Rule::OneToken => {
            let all: Vec<String> = tokens.iter().map(|verdict| describe_shares(*verdict)).collect();
            format!("Two tokens: there are shares of {}.", all.join(", and of "))
        }
        Rule::Proof => {
            let verdict = tokens[0];
            let sharers = describe_shares(verdict);
            let holders = numbers.assign_all(indexes(state, &|member| member.proves(verdict)));
            format!(
                "An opening without proof: there are shares of {sharers}, and {} the certificate.",
                match holders.as_slice() {
                    [] => "no honest member has".into(),
                    holders => format!("only {} has", list_members(holders)),
                }
            )
        }
        Rule::Decided => {
            let (Some(verdict), Some(end)) =
                (tokens.first(), fair::outcomes(machine, state).find_map(Result::ok))
            else {
                return String::new();
            };
            format!(
                "There may be a token for {}, and it ends with one for {}.",
                verdict_name(*verdict),
                verdict_name(end)
            )
        }
        Rule::Live | Rule::Everywhere => {
            let stall = fair::outcomes(machine, state).find_map(Result::err);
            stall.map_or_else(String::new, |stall| describe_stall(machine, &stall, numbers))
        }
    }
}

fn describe_stall(machine: &Machine, stall: &Stall, numbers: &mut MemberNumbers) -> String {
    let Stall { initial_leaf: (last, verdict), round, members } = stall;
    let mut reasons = vec![format!(
        "The liar falls silent, and the logs of the honest end with round {last}: {}",
        verdict_name(*verdict)
    )];
    if *round > machine.rules.rounds() + 2 {
        reasons.push("however many rounds follow, none gets a token".into());
        return format!("{}.", reasons.join("; "));
    }
    for (index, Member { witness, token, .. }) in members.iter().enumerate() {
        if witness.stated(*round).is_present() {
            continue;
        }
        let name = member(numbers.assign(index));
        reasons.push(if witness.promised() > *round {
            format!("{name} states nothing for round {round}, having promised round {}", witness.promised())
        } else if *token != 0 {
            format!("{name} states nothing for round {round}, having the token")
        } else {
            format!("{name} states nothing for round {round}")
        });
    }
    reasons.push(format!("so round {round} is never opened"));
    format!("{}.", reasons.join("; "))
}
