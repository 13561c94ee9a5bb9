//! Test fixtures, also of the server: four members, a dealt key, a CA, a sender and a recipient, all with real keys.

use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::EncodePrivateKey as _;
use fairpost_proto::cert_chain::{self, Anchor, Chain};
use fairpost_proto::cluster_config::{ClusterConfig, Member, Parameters, View};
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::delivery_terms::{Address, DeliveryTerms, Recipient, Sender, UncheckedTerms};
use fairpost_proto::evidence::{MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Protocol, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{self, ClientCommand, Command, Entry, EntryHeader, NewRoundJustification};
use fairpost_proto::merkle;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::{self, KeyShare, Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::upgrade::{ApprovedUpgrade, Upgrade};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType};

use crate::ledger::{
    AppliedEntryRecord, CommandOutcome, DecidedMailRecord, InvalidEntry, LedgerState, MailOutcomeLookup,
    RecordedMailOutcome, apply,
};
use crate::messages::ReceivedVote;
use crate::signing::vote_tally::{self, VoteBitmap};

/// The creation time of the test exchanges, in seconds since the Unix epoch.
pub(crate) const CREATED: u64 = 1_800_000_000;
/// The lifetime of the test exchanges, in seconds.
pub(crate) const LIFETIME: u64 = 1000;

pub(crate) struct Person {
    pub(crate) address: Address,
    pub(crate) key: SigningKey,
    pub(crate) chain: Chain,
}

impl Person {
    fn sign<P: Payload<Signer = Chain>>(&self, payload: P) -> Vec<u8> {
        Signed::sign_as(payload, self.chain.clone(), &self.key).unwrap().bytes().to_vec()
    }
}

pub(crate) struct World {
    pub(crate) view: View,
    pub(crate) identities: Vec<SigningKey>,
    pub(crate) shares: Vec<KeyShare>,
    pub(crate) sender: Person,
    pub(crate) recipient: Person,
    /// When its exchanges are created, as an argument of [`after`].
    pub(crate) created: u64,
    pub(crate) lifetime: u64,
}

/// Returns the time `seconds` after the exchanges' creation.
pub(crate) fn after(seconds: u64) -> Timestamp {
    Timestamp::from_seconds(CREATED + seconds).unwrap()
}

pub(crate) fn signing_key(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

fn key_pair(key: &SigningKey) -> KeyPair {
    KeyPair::try_from(key.to_pkcs8_der().unwrap().as_bytes()).unwrap()
}

pub(crate) fn authority(change: impl FnOnce(&mut CertificateParams)) -> (Anchor, Issuer<'static, KeyPair>) {
    let mut params = CertificateParams::default();
    change(&mut params);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = key_pair(&signing_key(90));
    let certificate = params.self_signed(&key).unwrap();
    (Anchor::parse(certificate.der().to_vec()).unwrap(), Issuer::new(params, key))
}

pub(crate) fn person(
    issuer: &Issuer<'static, KeyPair>,
    address: &str,
    seed: u8,
    change: impl FnOnce(&mut CertificateParams),
) -> Person {
    let key = signing_key(seed);
    let mut params = CertificateParams::default();
    params.subject_alt_names = vec![SanType::Rfc822Name(address.try_into().unwrap())];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::EmailProtection];
    change(&mut params);
    let certificate = params.signed_by(&key_pair(&key), issuer).unwrap();
    let chain = Chain::parse(vec![certificate.der().to_vec()]).unwrap();
    Person { address: Address::parse(address).unwrap(), key, chain }
}

impl World {
    /// Four members, of which one may be compromised; skew 10 s, grace 30 s.
    pub(crate) fn new() -> Self {
        Self::with_recipient(|_| {})
    }

    /// Like [`Self::new`], but the recipient's certificate expires `seconds` after the exchanges' creation.
    pub(crate) fn with_recipient_until(seconds: u64) -> Self {
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        Self::with_recipient(|params| params.not_after = epoch + Duration::from_secs(CREATED + seconds))
    }

    /// Like [`Self::new`], with the recipient's certificate modified by `change`.
    pub(crate) fn with_recipient(change: impl FnOnce(&mut CertificateParams)) -> Self {
        let (anchor, issuer) = authority(|_| {});
        let mut rng = ChaCha20Rng::seed_from_u64(7);
        let (commitment, shares) = threshold_signing::deal(3, 4, &mut rng).unwrap();
        let identities: Vec<SigningKey> = (1..=4).map(signing_key).collect();
        let members = identities.iter().zip(1..).map(|(key, number)| Member {
            name: format!("n{number}"),
            address: format!("127.0.0.1:{}", 7400 + number),
            identity: key.verifying_key(),
        });
        let view = View::genesis(
            "world",
            ClusterConfig {
                members: members.collect(),
                faults: 1,
                commitment,
                operators: vec![],
                agreeing: 0,
                anchors: vec![anchor],
                auditors: vec![],
                parameters: Parameters { shortest_lifetime: Span::from_seconds(1), ..Parameters::default() },
            },
        );
        let sender = person(&issuer, "sender@example.org", 10, |_| {});
        let recipient = person(&issuer, "recipient@example.org", 11, change);
        Self { view: view.unwrap(), identities, shares, sender, recipient, created: 0, lifetime: LIFETIME }
    }

    pub(crate) fn trust(&self) -> Trust {
        let shares = self.shares.iter().zip(0_u16..).take(self.view.quorum().q());
        let shares: Vec<_> = shares.map(|(share, index)| (index, share.sign(&self.view.message()))).collect();
        let token = threshold_signing::combine(self.view.quorum().q(), &shares).unwrap();
        Trust::new(self.view.clone(), token).unwrap()
    }

    pub(crate) fn key(&self, member: usize) -> KeyId {
        cert_chain::key_id(&self.identities[member].verifying_key())
    }

    /// Signs `payload` with `member`'s key, regardless of what the member has signed before.
    pub(crate) fn sign<P: Payload<Signer = KeyId>>(&self, member: usize, payload: P) -> Signed<P> {
        Signed::sign(payload, self.key(member), &self.identities[member])
    }

    /// Returns `member`'s vote on entry `sequence`.
    pub(crate) fn vote(&self, member: usize, sequence: u64, change: impl FnOnce(&mut Vote)) -> Signed<Vote> {
        let mut vote = Vote {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            sequence,
            log_size: sequence,
            log_root: Digest::of(b"root"),
            ballot: Digest::of(b"ballot"),
            number: sequence,
        };
        change(&mut vote);
        self.sign(member, vote)
    }

    pub(crate) fn ballot(
        &self,
        member: usize,
        block: &AppliedEntryRecord,
        leaves: &VoteBitmap,
        number: u64,
    ) -> ReceivedVote {
        let vote = self.vote(member, block.sequence, |vote| {
            (vote.log_size, vote.log_root) = (block.log_size, block.log_root);
            (vote.ballot, vote.number) = (vote_tally::root(block, leaves), number);
        });
        ReceivedVote { vote, leaves: leaves.as_bytes().to_vec() }
    }

    pub(crate) fn acknowledgement(
        &self,
        member: usize,
        leaf: &Leaf,
        change: impl FnOnce(&mut QuorumCertificateAck),
    ) -> Signed<QuorumCertificateAck> {
        let Leaf { exchange, round, .. } = *leaf;
        let (cluster, leaf) = (self.view.cluster(), leaf.hash());
        let mut said =
            QuorumCertificateAck { cluster, epoch: self.view.epoch(), exchange, round, leaf, number: 1 };
        change(&mut said);
        self.sign(member, said)
    }

    /// Returns the token for `verdict`, combined from three members' signature shares.
    pub(crate) fn token(&self, exchange: &ExchangeId, verdict: Verdict) -> Token {
        let message = Message::Verdict { cluster: self.view.cluster(), verdict, exchange: *exchange };
        let share = |member: u16| (member, self.shares[usize::from(member)].sign(&message));
        threshold_signing::combine(3, &[0, 1, 2].map(share)).unwrap()
    }

    pub(crate) fn nro(&self, number: u8) -> Signed<Nro> {
        let terms = DeliveryTerms::new(UncheckedTerms {
            protocol: Protocol::Cmp2,
            cluster: self.view.cluster(),
            nonce: [number; 16],
            sender: Sender {
                address: self.sender.address.clone(),
                key: cert_chain::key_id(&self.sender.key.verifying_key()),
            },
            recipient: Recipient {
                address: self.recipient.address.clone(),
                key: Some(cert_chain::key_id(&self.recipient.key.verifying_key())),
            },
            content: Digest::of(b"salt and mail"),
            created: after(self.created),
            expires: after(self.created + self.lifetime),
        });
        let nro = Nro { terms: terms.unwrap(), sealed: Digest::of(b"sealed mail") };
        Signed::sign_as(nro, self.sender.chain.clone(), &self.sender.key).unwrap()
    }

    pub(crate) fn exchange(&self, number: u8) -> ExchangeId {
        self.nro(number).payload().terms.exchange()
    }

    /// Returns the leaf of exchange 1 in `round`.
    pub(crate) fn leaf(&self, round: u32, verdict: Verdict, time: Timestamp) -> Leaf {
        Leaf {
            exchange: self.exchange(1),
            round: VotingRound::new(round).unwrap(),
            verdict,
            time,
            nro: self.nro(1).digest(),
            evidence: self.command(1, verdict).evidence.as_deref().map(Digest::of),
        }
    }

    /// Returns a command that upgrades the cluster to `level`, approved by the first `members` members.
    pub(crate) fn upgrade(&self, level: u16, members: usize) -> Command {
        let upgrade = Upgrade { cluster: self.view.cluster(), epoch: self.view.epoch(), level };
        let mut approved = ApprovedUpgrade::new(upgrade, &self.identities[0]);
        for identity in &self.identities[1..members] {
            approved.merge(ApprovedUpgrade::new(upgrade, identity)).unwrap();
        }
        Command::Upgrade(approved.to_bytes())
    }

    /// Returns a command that revokes `person`'s certificate, approved by the first `members` members.
    pub(crate) fn revocation(&self, person: &Person, members: usize) -> Command {
        let certificate = person.chain.certificates()[0].clone();
        let mut revocation = ApprovedRevocation::new(self.view.cluster(), certificate).unwrap();
        self.identities.iter().take(members).for_each(|key| revocation.approve(key));
        Command::Revoke(revocation.to_bytes())
    }

    /// Returns the command for `verdict` on exchange `number`.
    pub(crate) fn command(&self, number: u8, verdict: Verdict) -> ClientCommand {
        let nro = self.nro(number);
        let answer = MailReference::to(&nro);
        let evidence = match verdict {
            Verdict::Released => Some(self.recipient.sign(Nrr(answer))),
            Verdict::Withdrawn => Some(self.sender.sign(Withdrawal(answer))),
            Verdict::Refused => Some(self.recipient.sign(Refusal(answer))),
            Verdict::Expired => None,
        };
        ClientCommand { verdict, nro: nro.bytes().to_vec(), evidence }
    }

    /// Returns the encoded log entry that follows `state`, signed by member `leader`.
    pub(crate) fn entry(
        &self,
        leader: usize,
        state: &LedgerState,
        time: Timestamp,
        commands: &[impl Clone + Into<Command>],
    ) -> Vec<u8> {
        let commands: Vec<Command> = commands.iter().cloned().map(Into::into).collect();
        let batch = log_entry::write_batch(&commands);
        let head = EntryHeader {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            term: 1,
            sequence: state.sequence + 1,
            previous: state.head,
            time,
            batch: Digest::of(&batch),
        };
        log_entry::write(&self.sign(leader, head), &batch)
    }
}

impl World {
    /// Returns a quorum certificate signed by `members`, for a leaf that is the only one in its entry.
    pub(crate) fn certificate(&self, leaf: Leaf, members: &[usize]) -> QuorumCertificate {
        let ballot = [leaf.hash()];
        let root = merkle::root(&ballot);
        let vote = |member: &usize| {
            let vote = self.vote(*member, 1, |vote| (vote.log_root, vote.ballot) = (root, root));
            (vote, merkle::inclusion(&ballot, 0).unwrap())
        };
        QuorumCertificate::new(leaf, members.iter().map(vote).collect())
    }

    /// Returns `member`'s statement for a round of exchange `number`. Unless `change` modifies it, it reports no quorum
    /// certificate, no receipt, and the time `clock`.
    pub(crate) fn statement(
        &self,
        member: usize,
        (number, round): (u8, u32),
        clock: Timestamp,
        change: impl FnOnce(&mut RoundChangeStatement),
    ) -> Signed<RoundChangeStatement> {
        let mut statement = RoundChangeStatement {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            exchange: self.exchange(number),
            round: VotingRound::new(round).unwrap(),
            certificate: None,
            receipt: None,
            clock,
            number: 1,
        };
        change(&mut statement);
        self.sign(member, statement)
    }

    /// Returns the justification for a new round of exchange `number`: `statements`, sorted into the required order,
    /// and the evidence for `verdicts`.
    pub(crate) fn opening(
        &self,
        number: u8,
        statements: &[Signed<RoundChangeStatement>],
        verdicts: &[Verdict],
    ) -> NewRoundJustification {
        let mut statements = statements.to_vec();
        statements.sort_by_key(|statement| *statement.signer());
        let evidence = |verdict| {
            let evidence = self.command(number, verdict).evidence;
            evidence.filter(|_| verdicts.contains(&verdict))
        };
        NewRoundJustification {
            nro: self.nro(number).bytes().to_vec(),
            statements: statements.iter().map(|statement| statement.bytes().to_vec()).collect(),
            receipt: evidence(Verdict::Released),
            withdrawal: evidence(Verdict::Withdrawn),
            refusal: evidence(Verdict::Refused),
        }
    }
}

/// A ledger in memory.
#[derive(Clone)]
pub(crate) struct Memory {
    pub(crate) state: LedgerState,
    pub(crate) blocks: Vec<AppliedEntryRecord>,
    pub(crate) exchanges: HashMap<ExchangeId, DecidedMailRecord>,
    /// The records of earlier rounds that a later round has superseded.
    pub(crate) earlier: Vec<DecidedMailRecord>,
}

impl MailOutcomeLookup for Memory {
    type Error = Infallible;

    fn has_revocations(&self) -> bool {
        self.blocks.iter().any(|block| !block.revocations.is_empty())
    }

    fn is_revoked(&self, certificate: &Digest) -> Result<bool, Infallible> {
        let mut revocations = self.blocks.iter().flat_map(|block| &block.revocations);
        Ok(revocations.any(|revocation| {
            ApprovedRevocation::parse(revocation).unwrap().revocation().certificate == *certificate
        }))
    }

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(self.exchanges.get(exchange).map(RecordedMailOutcome::from))
    }
}

impl Memory {
    pub(crate) fn new() -> Self {
        Self { state: LedgerState::empty(), blocks: vec![], exchanges: HashMap::new(), earlier: vec![] }
    }

    /// Applies an encoded entry.
    pub(crate) fn apply(&mut self, world: &World, entry: &[u8]) -> Result<Vec<CommandOutcome>, InvalidEntry> {
        let entry = Entry::parse(entry).unwrap();
        let Ok(applied) = apply(&world.view, &self.state, &entry, self.blocks.len() as u64 + 1, self);
        let applied = applied?;
        self.state = applied.state;
        self.blocks.push(applied.block);
        for exchange in applied.exchanges {
            let round = exchange.leaf.round.get();
            if let Some(before) = self.exchanges.insert(exchange.leaf.exchange, exchange) {
                assert_eq!(before.leaf.round.get() + 1, round, "one leaf for each exchange and round");
                self.earlier.push(before);
            } else {
                assert_eq!(round, 1, "the first leaf is that of the first round");
            }
        }
        Ok(applied.outcomes)
    }

    pub(crate) fn order(
        &mut self,
        world: &World,
        time: Timestamp,
        commands: &[impl Clone + Into<Command>],
    ) -> Vec<CommandOutcome> {
        let entry = world.entry(0, &self.state, time, commands);
        self.apply(world, &entry).unwrap()
    }
}
