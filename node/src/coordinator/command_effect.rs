//! What a command must change in the ledger, and when a leader may reject it. Pure.
//!
//! # Guarantees
//!
//! A command that passes [`verify`] and is [`Progress::Pending`] takes effect when an honest leader orders it, or gets
//! a rejection that [`confirms_rejection`] confirms (test `an_honest_leader_satisfies_every_probe`).

use fairpost_api::v1::CommandResult;
use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, NewRoundJustification};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::upgrade::ApprovedUpgrade;
use fairpost_proto::voting_round::RoundChangeStatement;
use fairpost_witness::ledger::{MailOutcomeLookup, voting_round};
use tonic::Status;

use crate::members::error;

/// The largest command that is probed: half of what fits into an entry.
const MAX_COMMAND_BYTES: usize = 2 << 20;

/// What a command asks of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Effect {
    /// A first round for this exchange. One with another verdict also answers the request.
    Verdict(ExchangeId, Verdict),
    Round(ExchangeId, VotingRound),
    Level(FeatureLevel),
    Revoked(Digest),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The ledger lacks the round before this one, so no leader could open it.
    Premature,
    /// The ledger lacks the effect, and could record it next.
    Pending,
    Recorded,
}

impl Effect {
    /// The command's effect, or `None` if it can have none. Verifies nothing that parties or members have signed for a
    /// mail.
    pub(super) fn of(view: &View, command: &Command) -> Option<Self> {
        let exchange = |nro: &[u8]| Signed::<Nro>::parse(nro).ok().map(|nro| nro.payload().terms.exchange());
        Some(match command {
            Command::Party(client_command) => {
                Self::Verdict(exchange(&client_command.nro)?, client_command.verdict)
            }
            Command::Round(opening) => Self::Round(exchange(&opening.nro)?, round_of(opening)?),
            Command::Upgrade(approved) => {
                Self::Level(ApprovedUpgrade::parse(approved).ok()?.agreed(view).ok()?)
            }
            Command::Revoke(approved) => {
                Self::Revoked(ApprovedRevocation::parse(approved).ok()?.agreed(view).ok()?.certificate)
            }
        })
    }

    /// Whether the ledger has recorded this effect, or could record it next.
    pub(super) fn progress<L: MailOutcomeLookup>(
        self,
        level: FeatureLevel,
        ledger: &L,
    ) -> Result<Progress, L::Error> {
        let is_recorded = match self {
            Self::Verdict(exchange, _) => ledger.standing(&exchange)?.is_some(),
            Self::Round(exchange, round) => match ledger.standing(&exchange)? {
                Some(latest_outcome) if latest_outcome.round >= round => true,
                Some(latest_outcome) if latest_outcome.round.next() == Some(round) => false,
                _ => return Ok(Progress::Premature),
            },
            Self::Level(target_level) => level >= target_level,
            Self::Revoked(certificate) => ledger.is_revoked(&certificate)?,
        };
        Ok(if is_recorded { Progress::Recorded } else { Progress::Pending })
    }
}

fn round_of(opening: &NewRoundJustification) -> Option<VotingRound> {
    Some(Signed::<RoundChangeStatement>::parse(opening.statements.first()?).ok()?.payload().round)
}

/// Verifies everything about a command that does not depend on the ledger's contents.
pub(super) fn verify(view: &View, command: &Command, now: Timestamp) -> Result<Effect, Status> {
    let is_valid = command.size() <= MAX_COMMAND_BYTES
        && match command {
            Command::Party(client_command) => {
                check_evidence(view, client_command, now)
                    .map_err(|fault| error::evidence("command", &fault))?;
                true
            }
            Command::Round(opening) => opens_round(view, opening, slowest_clock(view, now)),
            Command::Upgrade(_) | Command::Revoke(_) => true,
        };
    let invalid =
        || error::bad_field("command", "invalid", "an honest leader may reject this command".into());
    is_valid.then(|| Effect::of(view, command)).flatten().ok_or_else(invalid)
}

/// Whether the command opens its round in any entry from time `at` on.
fn opens_round(view: &View, opening: &NewRoundJustification, at: Timestamp) -> bool {
    // Bound unused evidence too: the ledger ignores it, so a Byzantine member could pad a command to fill this server's
    // quota at the leader.
    let mut evidence = Verdict::ALL.into_iter().filter_map(|verdict| opening.evidence(verdict));
    let previous_round = round_of(opening).and_then(|round| VotingRound::new(round.get() - 1));
    let (Ok(nro), Some(previous_round)) = (voting_round::nro(opening), previous_round) else { return false };
    evidence.all(|evidence| evidence.len() <= cose::MAX_BYTES)
        && voting_round::open(view, &nro, previous_round, opening, at).is_ok()
}

/// The earliest time that an honest leader's clock may show.
fn slowest_clock(view: &View, now: Timestamp) -> Timestamp {
    Timestamp::from_millis(now.millis().saturating_sub(view.parameters().skew.millis())).unwrap_or(now)
}

/// Whether this node can confirm the leader's rejection of a command: it is too late or too early by the local clock,
/// allowing for the skew, or invalid at some time within the skew. Only the ledger can confirm that it was decided.
pub(super) fn confirms_rejection(
    view: &View,
    result: &CommandResult,
    command: &ClientCommand,
    now: Timestamp,
) -> bool {
    let Ok(nro) = Signed::<Nro>::parse(&command.nro) else { return true };
    let (skew, grace) = (view.parameters().skew, view.parameters().grace);
    let expires = nro.payload().terms.expires;
    match result.kind() {
        Kind::TooLate => command.verdict == Verdict::Released && now.plus(skew) >= expires,
        Kind::TooEarly => command.verdict == Verdict::Expired && now < expires.plus(grace).plus(skew),
        Kind::Invalid => [slowest_clock(view, now), now, now.plus(skew)]
            .iter()
            .any(|at| check_evidence(view, command, *at).is_err()),
        Kind::Decided | Kind::Void | Kind::Unspecified => false,
    }
}

/// Verifies the command's signatures, and returns its exchange.
fn check_evidence(
    view: &View,
    command: &ClientCommand,
    at: Timestamp,
) -> Result<ExchangeId, evidence::Error> {
    let (nro, evidence) = (&command.nro, command.evidence.as_deref());
    Ok(evidence::check(view, command.verdict, nro, evidence, at)?.exchange)
}

#[cfg(test)]
mod tests {
    use fairpost_witness::ledger::CommandOutcome;
    use rand::seq::{IndexedRandom as _, SliceRandom as _};
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::{LIFETIME, MemoryLedger, TestSigners, after};

    #[test]
    fn only_a_locally_confirmed_rejection_ends_a_probe() {
        let world = TestSigners::new();
        let parameters = world.view.parameters();
        let (skew, grace) = (parameters.skew.millis() / 1000, parameters.grace.millis() / 1000);
        let confirms = |kind: Kind, request: &ClientCommand, now| {
            let result = CommandResult { kind: kind.into(), ..CommandResult::default() };
            confirms_rejection(&world.view, &result, request, after(now))
        };
        let receipt = world.command(1, Verdict::Released);
        let in_time = LIFETIME - skew - 1;
        assert!(!confirms(Kind::TooLate, &receipt, in_time), "the receipt is in time");
        assert!(confirms(Kind::TooLate, &receipt, LIFETIME - skew), "the leader's clock may be ahead");
        let withdrawal = world.command(2, Verdict::Withdrawn);
        assert!(!confirms(Kind::TooLate, &withdrawal, LIFETIME), "a withdrawal is never too late");
        let expiry = world.command(3, Verdict::Expired);
        assert!(confirms(Kind::TooEarly, &expiry, LIFETIME + grace + skew - 1));
        assert!(!confirms(Kind::TooEarly, &expiry, LIFETIME + grace + skew), "the expiry is due");
        assert!(!confirms(Kind::TooEarly, &receipt, in_time), "a receipt is never too early");
        assert!(!confirms(Kind::Invalid, &receipt, in_time), "the receipt is valid");
        let mut corrupted = receipt.clone();
        let evidence = corrupted.evidence.as_mut().unwrap();
        let last = evidence.len() - 1;
        evidence[last] ^= 1;
        assert!(confirms(Kind::Invalid, &corrupted, in_time));
        for kind in [Kind::Decided, Kind::Void, Kind::Unspecified] {
            assert!(!confirms(kind, &receipt, in_time), "only the ledger can confirm {kind:?}");
        }
    }

    fn opening(
        world: &TestSigners,
        round: u32,
        members: usize,
        evidence: &[Verdict],
    ) -> NewRoundJustification {
        let statements = (0..members).map(|member| world.statement(member, (1, round), after(20), |_| {}));
        world.opening(1, &statements.collect::<Vec<_>>(), evidence)
    }

    #[test]
    fn an_honest_leader_satisfies_every_probe() {
        let (world, mut random) = (TestSigners::new(), ChaCha8Rng::seed_from_u64(1));
        let (view, level) = (&world.view, FeatureLevel::NEWEST);
        let (skew, grace) = (view.parameters().skew.millis() / 1000, view.parameters().grace.millis() / 1000);
        let mut commands = Verdict::ALL.map(|verdict| Command::from(world.command(1, verdict))).to_vec();
        for members in [2, 3] {
            commands
                .extend([world.revocation(&world.recipient, members), world.upgrade(level.get(), members)]);
            for round in [2, 3] {
                let evidence = [&[][..], &[Verdict::Withdrawn]];
                commands.extend(
                    evidence.map(|evidence| Command::Round(opening(&world, round, members, evidence))),
                );
            }
        }
        let mut recorded = std::collections::HashSet::new();
        for _ in 0..40 {
            let now = *[60, LIFETIME, LIFETIME + grace, LIFETIME + grace + skew].choose(&mut random).unwrap();
            let (mut ledger, leader_time) =
                (MemoryLedger::new(), after(random.random_range(now - skew..=now + skew)));
            commands.shuffle(&mut random);
            for command in &commands {
                let Ok(effect) = verify(view, command, after(now)) else { continue };
                let progress =
                    |ledger: &MemoryLedger| effect.progress(ledger.state.level(view), ledger).unwrap();
                if progress(&ledger) != Progress::Pending {
                    continue;
                }
                let kind = match ledger.order(&world, leader_time, std::slice::from_ref(command))[0] {
                    CommandOutcome::TooLate { .. } => Kind::TooLate,
                    CommandOutcome::TooEarly { .. } => Kind::TooEarly,
                    // The coordinator confirms this from its own ledger.
                    CommandOutcome::ReliesOnRevoked(_) => continue,
                    _ => {
                        assert_eq!(progress(&ledger), Progress::Recorded, "{effect:?} at {now}");
                        recorded.insert(std::mem::discriminant(&effect));
                        continue;
                    }
                };
                let result = CommandResult { kind: kind.into(), ..CommandResult::default() };
                assert!(matches!(command, Command::Party(request)
                        if confirms_rejection(view, &result, request, after(now))));
            }
        }
        assert_eq!(recorded.len(), 3 + usize::from(view.level() < level), "every kind is recorded");
    }

    #[test]
    fn an_upgrade_is_due_below_its_level() {
        let (world, levels) = (TestSigners::new(), [1, 2].map(|number| FeatureLevel::new(number).unwrap()));
        let effect = verify(&world.view, &world.upgrade(2, 3), after(60)).unwrap();
        let progress = levels.map(|level| effect.progress(level, &MemoryLedger::new()).unwrap());
        assert_eq!(progress, [Progress::Pending, Progress::Recorded]);
    }

    #[test]
    fn padded_commands_are_not_probed() {
        let world = TestSigners::new();
        let is_probed = |opening| verify(&world.view, &Command::Round(opening), after(60)).is_ok();
        let mut opening = opening(&world, 2, 3, &[Verdict::Withdrawn]);
        assert!(is_probed(opening.clone()));
        opening.refusal = Some(vec![0; cose::MAX_BYTES + 1]);
        assert!(!is_probed(opening));
    }
}
