//! What one member does in a ceremony.

use ed25519_dalek::SigningKey;
use rand::CryptoRng;
use zeroize::Zeroizing;

use super::attempt::{Attempt, LoggedDealing};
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

const ROW_INFO_PREFIX: &[u8] = b"fairpost/ceremony-row/v1";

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

/// The HPKE `info` for a row, which binds it to its recipient, its dealer and the attempt.
pub(super) fn row_info(context: &AttemptContext, dealer: KeyId, recipient: KeyId) -> Vec<u8> {
    let parts: [&[u8]; 5] = [
        ROW_INFO_PREFIX,
        context.proposal.as_bytes(),
        context.begin.as_bytes(),
        dealer.as_bytes(),
        recipient.as_bytes(),
    ];
    parts.concat()
}

/// Collects what the local member must store and send in the attempt's current state.
struct Participant<'a> {
    plan: &'a KeyGenerationPlan,
    attempt: &'a Attempt,
    /// The value to deal in a resharing; `None` to deal a fresh secret.
    dealt_secret: Option<KeyShare>,
    member_index: u16,
    participant_index: usize,
    identity: &'a SigningKey,
    secrets: MemberSecrets,
    secrets_changed: bool,
    outbox: Vec<Vec<u8>>,
}

impl Ceremony {
    /// Returns the next actions for the member with this identity. `secrets` are those that it was last told to
    /// store. `rng` supplies one seed for each attempt.
    ///
    /// Call this after all available log messages have been [applied](Ceremony::apply), and again after each new
    /// message. A call during the replay of an old log only repeats messages that were already sent. The call changes
    /// no state: an action is returned until the log shows that it is done.
    ///
    /// # Errors
    ///
    /// [`MemberError`]: the member can't continue in this attempt, and sends no more messages in it.
    pub fn next<R: CryptoRng>(
        &self,
        identity: &SigningKey,
        secrets: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        self.next_actions(identity, None, secrets, rng)
    }

    /// Returns what the member must store and send next. `old_share` is its key share before a resharing. Fails if its
    /// secrets are missing (`Nothing`), or don't match the logged begin message (`Begin`) or join message (`Other`).
    pub(super) fn next_actions<R: CryptoRng>(
        &self,
        identity: &SigningKey,
        old_share: Option<&KeyShare>,
        secrets: Option<&MemberSecrets>,
        rng: &mut R,
    ) -> Result<Vec<Action>, MemberError> {
        let (plan, proposal) = (&self.plan, self.proposal());
        let Some(attempt) = self.attempt() else { return Ok(Vec::new()) };
        let Some(member_index) = proposal.index_of(key_id(&identity.verifying_key())) else {
            return Ok(Vec::new());
        };
        let context = &attempt.context;
        if secrets.is_some_and(|secrets| secrets.attempt > context.attempt) {
            // The log has not been replayed up to the stored attempt yet.
            return Ok(Vec::new());
        }
        let stale_secrets = secrets.filter(|secrets| secrets.attempt < context.attempt);
        if stale_secrets.is_some_and(|stale| {
            stale.sent_messages.contains_key(&Kind::Proof) && stale.is_about(plan.digest())
        }) {
            // The member has proved its key share in an earlier attempt, so this log must be a fork. Members that have
            // the other log may still finish that attempt, and joining this one could yield a second key.
            return Ok(Vec::new());
        }
        let Some(participant_index) = attempt.participant_index(member_index) else {
            return Ok(stale_secrets.map(|_| Action::Erase).into_iter().collect());
        };
        let logged_join = attempt.joins.get(&member_index);
        let (secrets, secrets_changed) = match secrets {
            Some(secrets)
                if secrets.attempt == context.attempt && secrets.begin_message_digest != context.begin =>
            {
                return Err(MemberError::Begin {
                    expected: context.begin,
                    found: secrets.begin_message_digest,
                });
            }
            Some(secrets) if secrets.attempt == context.attempt => (secrets.clone(), false),
            _ if logged_join.is_some() => return Err(MemberError::Nothing { attempt: context.attempt }),
            _ => (MemberSecrets::new(plan.is_resharing(), context, rng), true),
        };
        if logged_join.is_some_and(|join| join.payload().one_time != secrets.one_time_key().public()) {
            return Err(MemberError::Other { kind: Kind::Join });
        }
        let dealt_secret = plan.secret_to_deal(member_index, old_share);
        let outbox = Vec::new();
        let mut participant = Participant {
            plan,
            attempt,
            dealt_secret,
            member_index,
            participant_index,
            identity,
            secrets,
            secrets_changed,
            outbox,
        };
        participant.queue_messages()?;
        let store_secrets = participant.secrets_changed.then_some(Action::Keep(participant.secrets));
        Ok(store_secrets.into_iter().chain(participant.outbox.into_iter().map(Action::Send)).collect())
    }
}

impl Participant<'_> {
    fn queue_messages(&mut self) -> Result<(), MemberError> {
        let (attempt, member_index) = (self.attempt, self.member_index);
        if !attempt.joins.contains_key(&member_index) {
            let join =
                JoinAttempt { context: attempt.context, one_time: self.secrets.one_time_key().public() };
            self.queue(Kind::Join, |_| Ok(join))?;
        }
        let has_dealt = attempt.dealings.iter().any(|dealing| dealing.dealer == member_index);
        let may_deal =
            attempt.all_joined() && attempt.dealings_digest.is_none() && self.plan.may_deal(member_index);
        if may_deal && !has_dealt {
            self.queue(Kind::Dealing, Self::build_dealing)?;
        }
        if let Some(dealings) =
            attempt.dealings_digest.filter(|_| !attempt.share_check_reports.contains_key(&member_index))
        {
            self.queue(Kind::Report, |participant| Ok(participant.build_report(dealings)))?;
        }
        self.reveal_disputed_rows()?;
        let Some(set) = &attempt.qualified_set else { return Ok(()) };
        // A late member still computes its share. It votes only once the log shows that it has its rows, because the
        // others would reject an earlier vote.
        if !self.try_compute_share()? || attempt.dealing_without_row(member_index).is_some() {
            return Ok(());
        }
        if !attempt.qualified_set_votes.contains_key(&member_index) {
            let vote = AcceptedDealersVote { context: attempt.context, set: set.digest };
            self.queue(Kind::Qualified, |_| Ok(vote))?;
        }
        if let Some(Ok(generated_key)) = &attempt.generated_key
            && !attempt.key_share_proofs.contains_key(&member_index)
        {
            self.queue(Kind::Proof, |participant| {
                let share = participant
                    .secrets
                    .computed_share()
                    .ok_or(threshold_signing::Error::Scalar)?
                    .sign(&generated_key.message());
                Ok(KeyShareProof { context: attempt.context, genesis: generated_key.digest(), share })
            })?;
        }
        Ok(())
    }

    /// Queues the message of this kind. It is signed and stored only once, so that a retry cannot equivocate.
    fn queue<P: Payload<Signer = KeyId>>(
        &mut self,
        kind: Kind,
        build_payload: impl FnOnce(&Self) -> Result<P, MemberError>,
    ) -> Result<(), MemberError> {
        let message = match self.secrets.sent_messages.get(&kind) {
            Some(message) => message.clone(),
            None => {
                let message = self.sign(build_payload(self)?);
                self.secrets.sent_messages.insert(kind, message.clone());
                self.secrets_changed = true;
                message
            }
        };
        self.outbox.push(message);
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
        self.secrets.polynomial(self.plan.proposal.quorum().q(), self.dealt_secret.as_ref())
    }

    fn build_dealing(&self) -> Result<KeyShareDealing, MemberError> {
        let context = self.attempt.context;
        let polynomial = self.polynomial()?;
        let encrypt_row = |member: &u16| {
            // Dealing starts only after all participants have joined.
            let one_time_key = self.attempt.joins.get(member).map(|join| join.payload().one_time);
            let key = one_time_key.ok_or_else(|| {
                MemberError::Arithmetic(format!("member {member} has no one-time key for the key generation"))
            })?;
            let recipient = self.key_id(*member);
            let label: [&[u8]; 3] = [b"row", recipient.as_bytes(), &key.to_bytes()];
            let mut rng = SeededRng::new(&self.secrets.seed, &label);
            key.hpke_seal(
                &row_info(&context, self.key_id(self.member_index), recipient),
                &polynomial.row(*member).to_bytes(),
                &mut rng,
            )
            .map_err(|error| MemberError::Arithmetic(error.to_string()))
        };
        let rows = self.attempt.participants.iter().map(encrypt_row).collect::<Result<_, _>>()?;
        Ok(KeyShareDealing { context, commitment: polynomial.commitment()?, rows })
    }

    /// The local member's row of a dealing: the revealed one, or the decrypted one if it matches the commitment.
    fn verified_row(&self, dealing: &LoggedDealing) -> Option<PolynomialRow> {
        if let Some(row) = Attempt::revealed_row(dealing, self.member_index) {
            return Some(row);
        }
        let KeyShareDealing { context, commitment, rows } = dealing.signed.payload();
        let info = row_info(context, self.key_id(dealing.dealer), self.key_id(self.member_index));
        let bytes =
            Zeroizing::new(self.secrets.one_time_key().hpke_open(&info, rows.get(self.participant_index)?)?);
        PolynomialRow::parse(&bytes).ok().filter(|row| commitment.holds(self.member_index, row))
    }

    fn build_report(&self, dealings_digest: Digest) -> ShareCheckReport {
        let lacks_row = |(_, dealing): &(u16, &LoggedDealing)| self.verified_row(dealing).is_none();
        let complaints =
            (0..).zip(&self.attempt.dealings).filter(lacks_row).map(|(index, _)| index).collect();
        ShareCheckReport { context: self.attempt.context, dealings: dealings_digest, complaints }
    }

    /// Publishes the rows of the members that have complained about the local member's dealing.
    /// [`Attempt::must_reveal`] limits them to `f`.
    fn reveal_disputed_rows(&mut self) -> Result<(), MemberError> {
        let pending: Vec<(&LoggedDealing, u16)> = self
            .attempt
            .pending_reveals(self.plan)
            .filter(|(dealing, _)| dealing.dealer == self.member_index)
            .collect();
        let Some((dealing, _)) = pending.first() else { return Ok(()) };
        let polynomial = self.polynomial()?;
        if polynomial.commitment()? != dealing.signed.payload().commitment {
            return Err(MemberError::Other { kind: Kind::Dealing });
        }
        for (dealing, complainant) in pending {
            let (context, dealing_digest) = (self.attempt.context, dealing.digest);
            let reveal = DisputedShareReveal {
                context,
                dealing: dealing_digest,
                reader: complainant,
                row: polynomial.row(complainant),
            };
            let message = self.sign(reveal);
            self.outbox.push(message);
        }
        Ok(())
    }

    /// Computes the key share from the rows of the qualified dealings. Returns false if a row is missing. A stored
    /// share is kept unless it contradicts the generated key, as one from a forked log does.
    fn try_compute_share(&mut self) -> Result<bool, MemberError> {
        let generated_key = self.attempt.generated_key.as_ref().and_then(|result| result.as_ref().ok());
        let key = generated_key.and_then(|generated_key| generated_key.share_key(self.member_index));
        if self
            .secrets
            .computed_share()
            .is_some_and(|share| key.is_none_or(|key| key == share.public_share()))
        {
            return Ok(true);
        }
        let row = |dealing: &LoggedDealing| Some((dealing.dealer, self.verified_row(dealing)?));
        let rows: Option<Vec<(u16, PolynomialRow)>> = self.attempt.qualified_dealings().map(row).collect();
        let Some(rows) = rows else { return Ok(false) };
        self.secrets.share = Some(self.plan.compute_share(rows)?.to_bytes());
        self.secrets_changed = true;
        Ok(true)
    }
}
