//! One DKG attempt: its messages in the log, and the state that follows from them.

use std::collections::{BTreeMap, BTreeSet};

use super::message::{AttemptContext, digest_of_dealings, digest_of_set};
use super::plan::{ContributionValidity, KeyGenerationMode, KeyGenerationPlan};
use super::{
    AcceptedDealersVote, AttemptFailure, AwaitedMessage, BadShareComplaint, BeginAttempt,
    DisputedShareReveal, JoinAttempt, KeyShareDealing, KeyShareProof, Kind, MessageRejection,
    MisbehaviorKind, ShareCheckReport, Step,
};
use crate::crypto::cose::{Payload, Signed};
use crate::crypto::threshold_signing::{self, PolynomialRow, SignatureShare, Token, combine};
use crate::encoding::ids::{Digest, KeyId};

/// A dealing that is in the log.
#[derive(Clone)]
pub(super) struct LoggedKeyContribution {
    pub(super) dealer: u16,
    pub(super) signed: Signed<KeyShareDealing>,
    pub(super) digest: Digest,
    /// Who complained, in the log's order.
    complaints: Vec<u16>,
    opened: BTreeMap<u16, Signed<DisputedShareReveal>>,
    /// Excluded from the key: its dealer was proven faulty, too many complained, or the set was closed without it.
    out: bool,
}

/// The qualified set: the dealings that make up the key.
#[derive(Clone)]
pub(super) struct AcceptedKeyContributions {
    pub(super) digest: Digest,
    /// Their indices among all dealings.
    pub(super) places: Vec<usize>,
}

/// The result of applying a message: if it is accepted, any misbehaviour of its author that it reveals.
pub(super) type MessageCheckResult = Result<Option<MisbehaviorKind>, MessageRejection>;

/// One attempt.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) context: AttemptContext,
    pub(super) participants: Vec<u16>,
    pub(super) joins: BTreeMap<u16, Signed<JoinAttempt>>,
    pub(super) dealings: Vec<LoggedKeyContribution>,
    /// The digest of all dealings, once they have all arrived.
    pub(super) dealings_digest: Option<Digest>,
    pub(super) reports: BTreeMap<u16, Signed<ShareCheckReport>>,
    pub(super) set: Option<AcceptedKeyContributions>,
    pub(super) signatures: BTreeMap<u16, Signed<AcceptedDealersVote>>,
    /// The result of the signed set, or why it yields none.
    pub(super) made: Option<Result<KeyGenerationMode, String>>,
    pub(super) proofs: BTreeMap<u16, Signed<KeyShareProof>>,
    working: BTreeMap<u16, SignatureShare>,
    pub(super) token: Option<Token>,
    /// Who was convicted of contradicting itself in what.
    contradicted: BTreeSet<(Kind, u16)>,
}

fn name(plan: &KeyGenerationPlan, member: u16) -> String {
    let member_of = plan.proposal.member(member);
    member_of.map_or_else(|| format!("member {member}"), |(member, _)| member.name.clone())
}

impl Attempt {
    pub(super) fn new(begin: &Signed<BeginAttempt>) -> Self {
        let BeginAttempt { proposal, attempt, participants } = begin.payload().clone();
        Self {
            context: AttemptContext { proposal, attempt, begin: begin.digest() },
            participants,
            joins: BTreeMap::new(),
            dealings: Vec::new(),
            dealings_digest: None,
            reports: BTreeMap::new(),
            set: None,
            signatures: BTreeMap::new(),
            made: None,
            proofs: BTreeMap::new(),
            working: BTreeMap::new(),
            token: None,
            contradicted: BTreeSet::new(),
        }
    }

    /// How many dealings are awaited.
    fn wanted_dealings(&self, plan: &KeyGenerationPlan) -> usize {
        let dealers = self.participants.iter().filter(|member| plan.may_deal(**member));
        plan.wanted_dealings(dealers.count())
    }

    pub(super) fn all_joined(&self) -> bool {
        self.joins.len() == self.participants.len()
    }

    /// The index of this member among the participants.
    pub(super) fn place(&self, member: u16) -> Option<usize> {
        self.participants.iter().position(|participant| *participant == member)
    }

    /// Whether this author may say this: it has not yet. Says it the contrary of what it has said, it is convicted,
    /// once.
    fn contradiction<P: Payload<Signer = KeyId>>(
        &mut self,
        kind: Kind,
        author: u16,
        before: Option<(&Signed<P>, String)>,
        now: &Signed<P>,
    ) -> Result<Option<MisbehaviorKind>, MessageRejection> {
        let Some((before, member)) = before else { return Ok(None) };
        if before.says_the_same(now) || !self.contradicted.insert((kind, author)) {
            return Err(MessageRejection::Repeated { kind, member });
        }
        let (first, second) = (before.bytes().to_vec(), now.bytes().to_vec());
        Ok(Some(MisbehaviorKind::Equivocation { kind, first, second }))
    }

    pub(super) fn join(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<JoinAttempt>,
    ) -> MessageCheckResult {
        let before = self.joins.get(&author).cloned();
        let before = before.as_ref().map(|before| (before, name(plan, author)));
        let offence = self.contradiction(Kind::Join, author, before, signed)?;
        if offence.is_none() {
            self.joins.insert(author, signed.clone());
        }
        Ok(offence)
    }

    pub(super) fn deal(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<KeyShareDealing>,
    ) -> MessageCheckResult {
        let member = name(plan, author);
        if !self.all_joined() {
            return Err(MessageRejection::Early { kind: Kind::Dealing, member, step: self.step() });
        }
        if !plan.may_deal(author) {
            return Err(MessageRejection::NothingToDeal { member });
        }
        let KeyShareDealing { commitment, rows, .. } = signed.payload();
        let (expected, found) = (plan.proposal.quorum().q(), commitment.threshold());
        if expected != found {
            return Err(MessageRejection::Threshold { member, expected, found });
        }
        let (expected, found) = (self.participants.len(), rows.len());
        if expected != found {
            return Err(MessageRejection::Rows { member, expected, found });
        }
        let place = self.dealings.iter().position(|dealt| dealt.dealer == author);
        if let Some(dealt) = place.and_then(|place| self.dealings.get(place)).cloned() {
            let before = Some((&dealt.signed, member));
            let offence = self.contradiction(Kind::Dealing, author, before, signed)?;
            self.put_out(place);
            return Ok(offence);
        }
        if self.dealings_digest.is_some() {
            return Err(MessageRejection::Late { member, dealings: self.dealings.len() });
        }
        let constant = plan.constant(author, commitment);
        self.dealings.push(LoggedKeyContribution {
            dealer: author,
            signed: signed.clone(),
            digest: signed.digest(),
            complaints: Vec::new(),
            opened: BTreeMap::new(),
            out: constant != ContributionValidity::Right,
        });
        if self.dealings.len() >= self.wanted_dealings(plan) {
            let digests: Vec<_> = self.dealings.iter().map(|dealt| dealt.digest).collect();
            self.dealings_digest = Some(digest_of_dealings(&digests));
        }
        let wrong = constant == ContributionValidity::Wrong;
        Ok(wrong.then(|| MisbehaviorKind::WrongConstant { dealing: signed.bytes().to_vec() }))
    }

    pub(super) fn report(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<ShareCheckReport>,
    ) -> MessageCheckResult {
        let member = name(plan, author);
        let Some(expected) = self.dealings_digest else {
            return Err(MessageRejection::Early { kind: Kind::Report, member, step: self.step() });
        };
        let ShareCheckReport { dealings: found, complaints, .. } = signed.payload();
        let dealings = self.dealings.len();
        if let Some(found) = complaints.iter().find(|place| usize::from(**place) >= dealings) {
            return Err(MessageRejection::NoSuchPlace { member, dealings, found: *found });
        }
        let before = self.reports.get(&author).cloned();
        let before = before.as_ref().map(|before| (before, member));
        if let Some(offence) = self.contradiction(Kind::Report, author, before, signed)? {
            return Ok(Some(offence));
        }
        self.reports.insert(author, signed.clone());
        if *found != expected {
            return Ok(Some(other_log(Kind::Report, expected, *found, signed)));
        }
        let answered = plan.proposal.quorum().f();
        for (place, dealt) in self.dealings.iter_mut().enumerate() {
            if complaints.iter().any(|complaint| usize::from(*complaint) == place) {
                dealt.complaints.push(author);
                // So many complaints are no lie of the compromised alone; and that many rows are never published.
                dealt.out |= dealt.complaints.len() > answered && self.set.is_none();
            }
        }
        self.close(plan);
        Ok(None)
    }

    /// Whether the dealer must publish the row of `reader`: the dealing is not excluded, and `reader` is among the
    /// first `f` members that complained.
    pub(super) fn is_to_open(plan: &KeyGenerationPlan, dealt: &LoggedKeyContribution, reader: u16) -> bool {
        !dealt.out && dealt.complaints.iter().take(plan.proposal.quorum().f()).any(|asking| *asking == reader)
    }

    /// The complaints that await an opening, each as the dealing and the member that complained.
    pub(super) fn to_open<'a>(
        &'a self,
        plan: &'a KeyGenerationPlan,
    ) -> impl Iterator<Item = (&'a LoggedKeyContribution, u16)> + 'a {
        let waiting = move |dealt: &&LoggedKeyContribution, reader: &u16| {
            Self::is_to_open(plan, dealt, *reader) && !dealt.opened.contains_key(reader)
        };
        self.dealings.iter().flat_map(move |dealt| {
            let readers = dealt.complaints.iter().filter(move |reader| waiting(&dealt, reader));
            readers.map(move |reader| (dealt, *reader))
        })
    }

    pub(super) fn open(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<DisputedShareReveal>,
    ) -> MessageCheckResult {
        let (member, kind) = (name(plan, author), Kind::Opening);
        let DisputedShareReveal { dealing, reader, row, .. } = signed.payload();
        let place = self.dealings.iter().position(|dealt| dealt.dealer == author && dealt.digest == *dealing);
        let Some(dealt) = place.and_then(|place| self.dealings.get_mut(place)) else {
            return Err(MessageRejection::NotItsDealing { member, found: *dealing });
        };
        if !Self::is_to_open(plan, dealt, *reader) {
            return Err(MessageRejection::NotAsked {
                member,
                answered: plan.proposal.quorum().f(),
                reader: *reader,
            });
        }
        if dealt.opened.contains_key(reader) {
            return Err(MessageRejection::Repeated { kind, member });
        }
        if dealt.signed.payload().commitment.holds(*reader, row) {
            dealt.opened.insert(*reader, signed.clone());
            self.close(plan);
            return Ok(None);
        }
        if !self.contradicted.insert((kind, author)) {
            return Err(MessageRejection::Repeated { kind, member });
        }
        let (dealing, opening) = (dealt.signed.bytes().to_vec(), signed.bytes().to_vec());
        self.put_out(place);
        Ok(Some(MisbehaviorKind::WrongRow { dealing, opening }))
    }

    /// Excludes the dealing of a dealer that is proven faulty, unless the set is already closed.
    fn put_out(&mut self, place: Option<usize>) {
        if let Some(dealt) = place.and_then(|place| self.dealings.get_mut(place)) {
            dealt.out |= self.set.is_none();
        }
    }

    /// Those who reported on these dealings.
    fn reporters(&self) -> impl Iterator<Item = u16> {
        let digest = self.dealings_digest;
        let agrees =
            move |(_, report): &(&u16, &Signed<ShareCheckReport>)| Some(report.payload().dealings) == digest;
        self.reports.iter().filter(agrees).map(|(member, _)| *member)
    }

    /// Closes the set as soon as it can be: `q + f` members reported, and enough dealings are there of which every
    /// reporter has its row.
    fn close(&mut self, plan: &KeyGenerationPlan) {
        if self.set.is_some() || self.reporters().count() < plan.needed_members() {
            return;
        }
        let clean = |dealt: &LoggedKeyContribution| {
            !dealt.out && dealt.complaints.iter().all(|reader| dealt.opened.contains_key(reader))
        };
        let clean = self.dealings.iter().enumerate().filter(|(_, dealt)| clean(dealt));
        let chosen = plan.choose(clean.map(|(place, dealt)| (place, dealt.digest)).collect());
        let (places, digests): (Vec<_>, Vec<_>) = chosen.into_iter().unzip();
        if places.len() >= plan.least_dealings() {
            for (place, dealt) in self.dealings.iter_mut().enumerate() {
                dealt.out = !places.contains(&place);
            }
            self.set = Some(AcceptedKeyContributions { digest: digest_of_set(&digests), places });
        }
    }

    /// The qualified dealings.
    pub(super) fn qualified(&self) -> impl Iterator<Item = &LoggedKeyContribution> {
        let places = self.set.iter().flat_map(|set| &set.places);
        places.filter_map(|place| self.dealings.get(*place))
    }

    /// Whether this member has its row of the dealing: it confirmed it, or the row was opened. For a dealing as the log
    /// has it: what the member itself knows may be more.
    fn has_row(&self, member: u16, dealt: &LoggedKeyContribution) -> bool {
        dealt.opened.contains_key(&member)
            || (!dealt.complaints.contains(&member) && self.reporters().any(|by| by == member))
    }

    /// The first qualified dealing for which this member lacks its row.
    pub(super) fn lacking(&self, member: u16) -> Option<&LoggedKeyContribution> {
        self.qualified().find(|dealt| !self.has_row(member, dealt))
    }

    pub(super) fn sign(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<AcceptedDealersVote>,
    ) -> MessageCheckResult {
        let (member, kind) = (name(plan, author), Kind::Qualified);
        let Some(expected) = self.set.as_ref().map(|set| set.digest) else {
            return Err(MessageRejection::Early { kind, member, step: self.step() });
        };
        let before = self.signatures.get(&author).cloned();
        let before = before.as_ref().map(|before| (before, member.clone()));
        if let Some(offence) = self.contradiction(kind, author, before, signed)? {
            return Ok(Some(offence));
        }
        let found = signed.payload().set;
        if found != expected {
            self.signatures.insert(author, signed.clone());
            return Ok(Some(other_log(kind, expected, found, signed)));
        }
        if let Some(dealt) = self.lacking(author) {
            return Err(MessageRejection::Unresolved { member, dealer: name(plan, dealt.dealer) });
        }
        self.signatures.insert(author, signed.clone());
        if self.made.is_none() && self.signers().count() >= plan.needed_members() {
            self.made = Some(plan.make(self.qualified()));
        }
        Ok(None)
    }

    /// Those who signed this set.
    fn signers(&self) -> impl Iterator<Item = u16> {
        let digest = self.set.as_ref().map(|set| set.digest);
        let agrees =
            move |(_, signed): &(&u16, &Signed<AcceptedDealersVote>)| Some(signed.payload().set) == digest;
        self.signatures.iter().filter(agrees).map(|(member, _)| *member)
    }

    pub(super) fn prove(
        &mut self,
        plan: &KeyGenerationPlan,
        author: u16,
        signed: &Signed<KeyShareProof>,
    ) -> MessageCheckResult {
        let (member, kind) = (name(plan, author), plan.proof());
        let Some(Ok(made)) = self.made.clone() else {
            return Err(MessageRejection::Early { kind, member, step: self.step() });
        };
        let before = self.proofs.get(&author).cloned();
        let before = before.as_ref().map(|before| (before, member));
        if let Some(offence) = self.contradiction(kind, author, before, signed)? {
            return Ok(Some(offence));
        }
        let KeyShareProof { genesis: found, share, .. } = signed.payload();
        let expected = made.digest();
        self.proofs.insert(author, signed.clone());
        if *found != expected {
            return Ok(Some(other_log(kind, expected, *found, signed)));
        }
        if made.share_key(author).is_none_or(|key| key.verify(&made.message(), share).is_err()) {
            return Ok(Some(made.wrong_share(signed.bytes().to_vec())));
        }
        self.working.insert(author, *share);
        if self.token.is_none() && self.working.len() >= plan.needed_members() {
            self.token = self.combine(plan, &made).ok();
        }
        Ok(None)
    }

    /// The signature shares that verified, by member.
    pub(super) fn working(&self) -> impl Iterator<Item = (u16, SignatureShare)> {
        self.working.iter().map(|(member, share)| (*member, *share))
    }

    fn combine(
        &self,
        plan: &KeyGenerationPlan,
        made: &KeyGenerationMode,
    ) -> Result<Token, threshold_signing::Error> {
        let shares: Vec<(u16, SignatureShare)> = self.working().collect();
        let token = combine(plan.proposal.quorum().q(), &shares)?;
        made.public_key().verify(&made.message(), &token).map(|()| token)
    }

    /// The row that was published for this member.
    pub(super) fn opened_row(dealt: &LoggedKeyContribution, member: u16) -> Option<PolynomialRow> {
        dealt.opened.get(&member).map(|signed| signed.payload().row.clone())
    }

    pub(super) fn step(&self) -> Step {
        if self.token.is_some() {
            Step::Done
        } else if self.made.is_some() {
            Step::Proving
        } else if self.set.is_some() {
            Step::Signing
        } else if self.dealings_digest.is_some() {
            Step::Reporting
        } else if self.all_joined() {
            Step::Dealing
        } else {
            Step::Joining
        }
    }

    /// The messages that are still awaited, and how many more members must send one.
    pub(super) fn awaited(&self, plan: &KeyGenerationPlan) -> (Vec<AwaitedMessage>, usize) {
        let needed = plan.needed_members();
        let without = |kind: Kind, said: &dyn Fn(u16) -> bool| {
            let silent = self.participants.iter().filter(|member| !said(**member));
            silent.map(|member| AwaitedMessage { member: *member, kind }).collect::<Vec<_>>()
        };
        let openings =
            self.to_open(plan).map(|(dealt, _)| AwaitedMessage { member: dealt.dealer, kind: Kind::Opening });
        let (mut awaited, missing) = match self.step() {
            Step::NotBegun | Step::Done => return (Vec::new(), 0),
            Step::Joining => (
                without(Kind::Join, &|member| self.joins.contains_key(&member)),
                self.participants.len() - self.joins.len(),
            ),
            Step::Dealing => (
                without(Kind::Dealing, &|member| {
                    let dealt = self.dealings.iter().any(|dealt| dealt.dealer == member);
                    dealt || !plan.may_deal(member)
                }),
                self.wanted_dealings(plan) - self.dealings.len(),
            ),
            Step::Reporting => (
                without(Kind::Report, &|member| self.reports.contains_key(&member)),
                needed.saturating_sub(self.reporters().count()),
            ),
            Step::Signing => (
                without(Kind::Qualified, &|member| self.signatures.contains_key(&member)),
                needed.saturating_sub(self.signers().count()),
            ),
            Step::Proving => (
                without(plan.proof(), &|member| self.proofs.contains_key(&member)),
                needed.saturating_sub(self.working.len()),
            ),
        };
        awaited.extend(openings);
        awaited.sort_unstable();
        awaited.dedup();
        (awaited, missing)
    }

    /// Why the attempt can't finish, whatever messages still arrive.
    pub(super) fn dead(&self, plan: &KeyGenerationPlan) -> Option<AttemptFailure> {
        let needed = plan.needed_members();
        let silent = |said: &dyn Fn(u16) -> bool| {
            // Whose row can't be opened any more never has its share.
            let cut_off = |member: u16| {
                self.lacking(member).is_some_and(|dealt| {
                    dealt.complaints.contains(&member) && !Self::is_to_open(plan, dealt, member)
                })
            };
            self.participants.iter().filter(|member| !said(**member) && !cut_off(**member)).count()
        };
        let (kind, left) = match self.step() {
            Step::NotBegun | Step::Done | Step::Joining | Step::Dealing => return None,
            Step::Reporting => {
                let (least, left) =
                    (plan.least_dealings(), self.dealings.iter().filter(|dealt| !dealt.out).count());
                if left < least {
                    return Some(AttemptFailure::Dealings { needed: least, left });
                }
                let silent = silent(&|member| self.reports.contains_key(&member));
                (Kind::Report, self.reporters().count() + silent)
            }
            Step::Signing => {
                let silent = silent(&|member| self.signatures.contains_key(&member));
                (Kind::Qualified, self.signers().count() + silent)
            }
            Step::Proving => {
                if let Some(Err(why)) = &self.made {
                    return Some(AttemptFailure::Key(why.clone()));
                }
                let silent = silent(&|member| self.proofs.contains_key(&member));
                (plan.proof(), self.working.len() + silent)
            }
        };
        (left < needed).then_some(AttemptFailure::Members { kind, needed, left })
    }

    pub(super) fn complaints(&self) -> Vec<BadShareComplaint> {
        let of = |dealt: &LoggedKeyContribution| {
            let complaint = |by: &u16| BadShareComplaint {
                by: *by,
                dealer: dealt.dealer,
                opened: dealt.opened.contains_key(by),
            };
            dealt.complaints.iter().map(complaint).collect::<Vec<_>>()
        };
        self.dealings.iter().flat_map(of).collect()
    }
}

fn other_log<P: Payload>(kind: Kind, expected: Digest, found: Digest, signed: &Signed<P>) -> MisbehaviorKind {
    MisbehaviorKind::OtherLog { kind, expected, found, message: signed.bytes().to_vec() }
}
