//! What one member does in a ceremony.

use ed25519_dalek::SigningKey;
use rand::{CryptoRng, RngCore};
use zeroize::Zeroizing;

use super::attempt::{Attempt, LoggedKeyContribution};
use super::message::AttemptContext;
use super::plan::KeyGenerationPlan;
use super::secrets::SeededRng;
use super::{
    AcceptedDealersVote, Ceremony, DisputedShareReveal, JoinAttempt, KeyShareDealing, KeyShareProof, Kind,
    MemberSecrets, ShareCheckReport,
};
use crate::crypto::cert_chain::key_id;
use crate::crypto::cose::{Payload, Signed};
use crate::crypto::threshold_signing::{self, KeyShare, Polynomial, PolynomialRow};
use crate::encoding::ids::{Digest, KeyId};

const INFO: &[u8] = b"fairpost/ceremony-row/v1";

/// What the caller has to do for its member, in the order given.
pub enum Action {
    /// Durably replace the stored secrets with these, before sending any message that follows.
    Keep(MemberSecrets),
    /// Submit this message to the log. The action is repeated with identical bytes until the log has it.
    Send(Vec<u8>),
    /// Destroy the stored secrets: they belong to a finished attempt, and this member does not participate in the new
    /// one.
    Erase,
}

/// Why a member can't continue in this attempt.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The member has joined, but has lost its one-time key.
    #[error(
        "this member joined key generation attempt {attempt}, but its saved key generation state is missing"
    )]
    Nothing {
        /// The attempt.
        attempt: u32,
    },
    /// The stored secrets belong to an attempt with the same number but another begin message.
    #[error(
        "the saved key generation state is from a different run with the same attempt number: its start message has \
         digest {found}, but the one in the log has digest {expected}"
    )]
    Begin {
        /// The digest of the begin message in the log.
        expected: Digest,
        /// The digest in the stored secrets.
        found: Digest,
    },
    /// This member's message in the log differs from the one that it stored.
    #[error(
        "this member's key generation message ({kind}) in the log differs from the one that it saved: was its disk \
         rolled back, \
         or its identity key copied?"
    )]
    Other {
        /// Which message.
        kind: Kind,
    },
    /// An arithmetic operation failed, which no input should cause.
    #[error("{0}")]
    Arithmetic(String),
}

impl From<threshold_signing::Error> for MemberError {
    fn from(error: threshold_signing::Error) -> Self {
        Self::Arithmetic(error.to_string())
    }
}

/// The HPKE `info` for a row, which binds it to this reader, this dealer and this attempt.
pub(super) fn info(context: &AttemptContext, dealer: KeyId, reader: KeyId) -> Vec<u8> {
    let parts: [&[u8]; 5] =
        [INFO, context.proposal.as_bytes(), context.begin.as_bytes(), dealer.as_bytes(), reader.as_bytes()];
    parts.concat()
}

/// One member's turn in an attempt.
struct Turn<'a> {
    plan: &'a KeyGenerationPlan,
    attempt: &'a Attempt,
    /// What it has to deal, if that is not a fresh secret.
    secret: Option<KeyShare>,
    me: u16,
    place: usize,
    identity: &'a SigningKey,
    kept: MemberSecrets,
    changed: bool,
    messages: Vec<Vec<u8>>,
}

impl Ceremony {
    /// Returns the next actions for the member with this identity. `kept` holds the secrets that it was last told to
    /// store. `rng` supplies one seed for each attempt.
    ///
    /// Call this after all available log messages have been [applied](Ceremony::apply), and again after each new
    /// message. A call during the replay of an old log only repeats messages that were already sent. The call changes
    /// no state: an action is returned until the log shows that it is done.
    ///
    /// # Errors
    ///
    /// [`MemberError`]: the member can't continue in this attempt, and sends no more messages in it.
    pub fn next<R: RngCore + CryptoRng>(
        &self,
        identity: &SigningKey,
        kept: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        self.turn(identity, None, kept, rng)
    }

    /// As [`Ceremony::next`], with the old share of the member if it has one.
    pub(super) fn turn<R: RngCore + CryptoRng>(
        &self,
        identity: &SigningKey,
        share: Option<&KeyShare>,
        kept: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        let (plan, proposal) = (&self.plan, self.proposal());
        let Some(attempt) = self.attempt() else { return Ok(Vec::new()) };
        let Some(me) = proposal.index_of(key_id(&identity.verifying_key())) else { return Ok(Vec::new()) };
        let context = &attempt.context;
        if kept.is_some_and(|kept| kept.attempt > context.attempt) {
            // The log is not read to its end.
            return Ok(Vec::new());
        }
        let old = kept.filter(|kept| kept.attempt < context.attempt);
        if old.is_some_and(|old| old.sent.contains_key(&Kind::Proof) && old.is_about(plan.digest())) {
            // The log has lost its end, and another took its place. Whoever has the first may still finish that
            // attempt.
            return Ok(Vec::new());
        }
        let Some(place) = attempt.place(me) else {
            return Ok(old.map(|_| Action::Erase).into_iter().collect());
        };
        let joined = attempt.joins.get(&me);
        let (kept, changed) = match kept {
            Some(kept) if kept.attempt == context.attempt && kept.begin != context.begin => {
                return Err(MemberError::Begin { expected: context.begin, found: kept.begin });
            }
            Some(kept) if kept.attempt == context.attempt => (kept.clone(), false),
            _ if joined.is_some() => return Err(MemberError::Nothing { attempt: context.attempt }),
            _ => (MemberSecrets::new(plan.is_resharing(), context, rng), true),
        };
        if joined.is_some_and(|join| join.payload().one_time != kept.one_time().public()) {
            return Err(MemberError::Other { kind: Kind::Join });
        }
        let (secret, messages) = (plan.secret(me, share), Vec::new());
        let mut turn = Turn { plan, attempt, secret, me, place, identity, kept, changed, messages };
        turn.take()?;
        let keep = turn.changed.then_some(Action::Keep(turn.kept));
        Ok(keep.into_iter().chain(turn.messages.into_iter().map(Action::Send)).collect())
    }
}

impl Turn<'_> {
    fn take(&mut self) -> Result<(), MemberError> {
        let (attempt, me) = (self.attempt, self.me);
        if !attempt.joins.contains_key(&me) {
            let join = JoinAttempt { context: attempt.context, one_time: self.kept.one_time().public() };
            self.say(Kind::Join, |_| Ok(join))?;
        }
        let dealt = attempt.dealings.iter().any(|dealt| dealt.dealer == me);
        let may_deal = attempt.all_joined() && attempt.dealings_digest.is_none() && self.plan.may_deal(me);
        if may_deal && !dealt {
            self.say(Kind::Dealing, Self::deal)?;
        }
        if let Some(dealings) = attempt.dealings_digest.filter(|_| !attempt.reports.contains_key(&me)) {
            self.say(Kind::Report, |turn| Ok(turn.report(dealings)))?;
        }
        self.open()?;
        let Some(set) = &attempt.set else { return Ok(()) };
        // Whoever is late has its share all the same. It signs once the log says that it has its rows: others go by
        // that.
        if !self.have_share()? || attempt.lacking(me).is_some() {
            return Ok(());
        }
        if !attempt.signatures.contains_key(&me) {
            let qualified = AcceptedDealersVote { context: attempt.context, set: set.digest };
            self.say(Kind::Qualified, |_| Ok(qualified))?;
        }
        if let Some(Ok(made)) = &attempt.made
            && !attempt.proofs.contains_key(&me)
        {
            self.say(Kind::Proof, |turn| {
                let share = turn.kept.made().ok_or(threshold_signing::Error::Scalar)?.sign(&made.message());
                Ok(KeyShareProof { context: attempt.context, genesis: made.digest(), share })
            })?;
        }
        Ok(())
    }

    /// Says it once; then always the same again.
    fn say<P: Payload<Signer = KeyId>>(
        &mut self,
        kind: Kind,
        make: impl FnOnce(&Self) -> Result<P, MemberError>,
    ) -> Result<(), MemberError> {
        let message = match self.kept.sent.get(&kind) {
            Some(message) => message.clone(),
            None => {
                let message = self.sign(make(self)?);
                self.kept.sent.insert(kind, message.clone());
                self.changed = true;
                message
            }
        };
        self.messages.push(message);
        Ok(())
    }

    fn sign<P: Payload<Signer = KeyId>>(&self, payload: P) -> Vec<u8> {
        Signed::sign(payload, key_id(&self.identity.verifying_key()), self.identity).bytes().to_vec()
    }

    fn key_id(&self, member: u16) -> KeyId {
        // All participants are members.
        self.plan.proposal.member(member).map_or(KeyId::new([0; 32]), |(_, key)| key)
    }

    fn polynomial(&self) -> Result<Polynomial, threshold_signing::Error> {
        self.kept.polynomial(self.plan.proposal.quorum().q(), self.secret.as_ref())
    }

    fn deal(&self) -> Result<KeyShareDealing, MemberError> {
        let context = self.attempt.context;
        let polynomial = self.polynomial()?;
        let seal = |member: &u16| {
            // All have joined.
            let join = self.attempt.joins.get(member).map(|join| join.payload().one_time);
            let key = join.ok_or_else(|| {
                MemberError::Arithmetic(format!("member {member} has no one-time key for the key generation"))
            })?;
            let reader = self.key_id(*member);
            let label: [&[u8]; 3] = [b"row", reader.as_bytes(), &key.to_bytes()];
            let mut rng = SeededRng::new(&self.kept.seed, &label);
            key.seal_for(
                &info(&context, self.key_id(self.me), reader),
                &polynomial.row(*member).to_bytes(),
                &mut rng,
            )
            .map_err(|error| MemberError::Arithmetic(error.to_string()))
        };
        let rows = self.attempt.participants.iter().map(seal).collect::<Result<_, _>>()?;
        Ok(KeyShareDealing { context, commitment: polynomial.commitment()?, rows })
    }

    /// This member's row of a dealing: published, or sealed to it, and checked against the commitment.
    fn row(&self, dealt: &LoggedKeyContribution) -> Option<PolynomialRow> {
        if let Some(row) = Attempt::opened_row(dealt, self.me) {
            return Some(row);
        }
        let KeyShareDealing { context, commitment, rows } = dealt.signed.payload();
        let info = info(context, self.key_id(dealt.dealer), self.key_id(self.me));
        let bytes = Zeroizing::new(self.kept.one_time().open_for(&info, rows.get(self.place)?)?);
        PolynomialRow::parse(&bytes).ok().filter(|row| commitment.holds(self.me, row))
    }

    fn report(&self, dealings: Digest) -> ShareCheckReport {
        let without = |(_, dealt): &(u16, &LoggedKeyContribution)| self.row(dealt).is_none();
        let complaints = (0..).zip(&self.attempt.dealings).filter(without).map(|(place, _)| place).collect();
        ShareCheckReport { context: self.attempt.context, dealings, complaints }
    }

    /// Opens the rows of those that complain. At most `f` of each dealing, which is for the log to say:
    /// [`Attempt::is_to_open`].
    fn open(&mut self) -> Result<(), MemberError> {
        let asked: Vec<(&LoggedKeyContribution, u16)> =
            self.attempt.to_open(self.plan).filter(|(dealt, _)| dealt.dealer == self.me).collect();
        let Some((dealt, _)) = asked.first() else { return Ok(()) };
        let polynomial = self.polynomial()?;
        if polynomial.commitment()? != dealt.signed.payload().commitment {
            return Err(MemberError::Other { kind: Kind::Dealing });
        }
        for (dealt, reader) in asked {
            let (context, dealing) = (self.attempt.context, dealt.digest);
            let opening = DisputedShareReveal { context, dealing, reader, row: polynomial.row(reader) };
            let message = self.sign(opening);
            self.messages.push(message);
        }
        Ok(())
    }

    /// Adds the rows of the qualified dealings up, if they are all there. What is kept may be the share of another
    /// log's set: the genesis tells.
    fn have_share(&mut self) -> Result<bool, MemberError> {
        let made = self.attempt.made.as_ref().and_then(|made| made.as_ref().ok());
        let key = made.and_then(|made| made.share_key(self.me));
        if self.kept.made().is_some_and(|share| key.is_none_or(|key| key == share.public_share())) {
            return Ok(true);
        }
        let row = |dealt: &LoggedKeyContribution| Some((dealt.dealer, self.row(dealt)?));
        let rows: Option<Vec<(u16, PolynomialRow)>> = self.attempt.qualified().map(row).collect();
        let Some(rows) = rows else { return Ok(false) };
        self.kept.share = Some(self.plan.share(rows)?.to_bytes());
        self.changed = true;
        Ok(true)
    }
}
