//! What all runs share, because it is slow to make: the mails, and sequences of views with reshared keys.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use ed25519_dalek::SigningKey;
use fairpost_fixtures::cluster::token_of;
use fairpost_proto::cbor::Writer;
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cluster_config::{Parameters, View};
use fairpost_proto::config_change::{ApprovedChange, Change};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::key_ceremony::NewShares;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::merkle;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::{
    KeyShare, Message, Polynomial, Token, reshared_commitment, reshared_share,
};
use fairpost_proto::trust::Trust;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::epoch::next_view::ProposedView;
use crate::records::TokenVerifier;
use crate::simulation::{BYZANTINE, MEMBERS, RunInputs};
use crate::testing::{LIFETIME, Person, TestSigners, after, authority, person, signing_key};

pub(super) const RETENTION: Span = Span::from_seconds(10_000);
/// When a run's two periods begin, in seconds. The first one's evidence is erased during the second.
pub(super) const PERIOD_STARTS: [u64; 2] = [0, 9_990];
/// This many consecutive seeds share their mails.
pub(super) const SEEDS_PER_FIXTURE: u64 = 500;
/// When a period's mails are created, for the first seeds. The others draw creation times and deadlines.
pub(super) const CREATION_TIMES: [u64; 6] = [0, 0, 0, 0, 50, 100];
/// Each period has two, and a third if the operators must repair a recovery.
const RECONFIGURATIONS: u8 = 6;
/// The number of the plan whose first change is of level 3, and is migrated.
const CLAIMS_PLAN: u64 = 8;
pub(super) const OPERATOR: u8 = 80;

pub(super) struct Mail {
    pub(super) id: ExchangeId,
    pub(super) created: Timestamp,
    pub(super) expires: Timestamp,
    pub(super) commands: BTreeMap<Verdict, ClientCommand>,
    /// The same, with other certificates for the parties' keys.
    pub(super) reissued_commands: BTreeMap<Verdict, ClientCommand>,
    /// Of the sender's certificate and the recipient's, which no other mail uses.
    pub(super) revocations: [ApprovedRevocation; 2],
    tokens: BTreeMap<Verdict, OnceCell<Token>>,
}

impl Mail {
    /// The digests of the X.509 certificates of the sender and the recipient.
    pub(super) fn party_certificates(&self) -> [Digest; 2] {
        self.revocations.each_ref().map(|it| it.revocation().certificate)
    }

    pub(super) fn nro(&self) -> Signed<Nro> {
        Signed::parse(&self.commands[&Verdict::Expired].nro).unwrap()
    }

    pub(super) fn leaf(&self, verdict: Verdict, time: Timestamp) -> Leaf {
        let ClientCommand { nro, evidence, .. } = &self.commands[&verdict];
        let (nro, evidence) = (Digest::of(nro), evidence.as_deref().map(Digest::of));
        Leaf { exchange: self.id, round: VotingRound::FIRST, verdict, time, nro, evidence }
    }
}

pub(super) struct PlannedEpoch {
    pub(super) inputs: RunInputs,
    pub(super) trust: Arc<Trust>,
    /// The request that leads to this epoch, and one for a rival view. Empty in the first epoch.
    pub(super) proposals: Vec<ProposedView>,
}

pub(super) struct Fixture {
    world: TestSigners,
    pub(super) mails: Vec<Mail>,
    /// Expiries of other mails, which make a log longer.
    pub(super) fillers: Vec<ClientCommand>,
    plans: [OnceCell<Vec<PlannedEpoch>>; CLAIMS_PLAN as usize + 1],
    pub(super) verifier: TokenVerifier,
}

fn genesis() -> TestSigners {
    let world = TestSigners::new();
    let mut config = world.view.constitution().clone();
    (config.operators, config.agreeing) = (vec![signing_key(OPERATOR).verifying_key()], 1);
    config.parameters = Parameters {
        feature_level: 2,
        longest_lifetime: Span::from_seconds(LIFETIME),
        retention: RETENTION,
        ..config.parameters
    };
    TestSigners { view: View::genesis("world", config).unwrap(), ..world }
}

/// An intermediate CA that signs the same content differently each time. No ID depends on its random key.
struct EcdsaAuthority(Issuer<'static, KeyPair>, Vec<u8>);

impl EcdsaAuthority {
    fn new() -> Self {
        let (mut params, key) =
            (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "P-256");
        let certificate = params.signed_by(&key, &authority(|_| {}).1).unwrap();
        Self(Issuer::new(params, key), certificate.der().to_vec())
    }

    fn certify(&self, address: &str, seed: u8, serial: u8) -> Person {
        let person = person(&self.0, address, seed, |it| it.serial_number = Some(u64::from(serial).into()));
        Person {
            chain: Chain::parse(vec![person.chain.certificates()[0].clone(), self.1.clone()]).unwrap(),
            ..person
        }
    }
}

impl Fixture {
    pub(super) fn new(seed: u64) -> Self {
        let (mut random, mut times) =
            (ChaCha8Rng::seed_from_u64(seed / SEEDS_PER_FIXTURE), CREATION_TIMES.map(|it| (it, LIFETIME)));
        if seed >= SEEDS_PER_FIXTURE {
            for (created, lifetime) in &mut times[1..] {
                *created = random.random_range(0..=2 * *created + 40);
                *lifetime = random.random_range(1..=LIFETIME).div_ceil(if random.random() { 1 } else { 10 });
            }
            times.sort_unstable();
        }
        let (mut world, issuer, mut mails) = (genesis(), EcdsaAuthority::new(), Vec::new());
        let fillers = (50..=u8::MAX).map(|number| world.command(number, Verdict::Expired)).collect();
        let times = PERIOD_STARTS
            .into_iter()
            .flat_map(|start| times.map(|(created, lifetime)| (start + created, lifetime)));
        for (number, (created, lifetime)) in (1..).zip(times) {
            (world.created, world.lifetime) = (created, lifetime);
            // Alternately, a reissued certificate is another encoding of the same one, or a renewal.
            let [reissued_commands, commands] = [1 + number % 2, 1].map(|serial| {
                world.sender = issuer.certify("sender@example.org", 100 + number, serial);
                world.recipient = issuer.certify("recipient@example.org", 150 + number, serial);
                Verdict::ALL.map(|verdict| (verdict, world.command(number, verdict))).into()
            });
            let revocations = [&world.sender, &world.recipient].map(|party| {
                let certificate = party.chain.certificates()[0].clone();
                let mut revocation = ApprovedRevocation::new(world.view.cluster(), certificate).unwrap();
                revocation.approve(&signing_key(OPERATOR));
                revocation
            });
            mails.push(Mail {
                id: world.exchange(number),
                created: after(created),
                expires: after(created + lifetime),
                commands,
                reissued_commands,
                revocations,
                tokens: Verdict::ALL.map(|verdict| (verdict, OnceCell::new())).into(),
            });
        }
        Self { world, mails, fillers, plans: Default::default(), verifier: TokenVerifier::default() }
    }

    /// Tokens are unique, so a run counts the permits for shares instead of signing with each.
    pub(super) fn token(&self, mail: &Mail, verdict: Verdict) -> [u8; Token::SIZE] {
        mail.tokens[&verdict].get_or_init(|| self.world.token(&mail.id, verdict)).to_bytes()
    }

    pub(super) const fn has_claims(seed: u64) -> bool {
        seed % (CLAIMS_PLAN + 1) == CLAIMS_PLAN
    }

    pub(super) fn plan(&self, seed: u64) -> &[PlannedEpoch] {
        let number = seed % self.plans.len() as u64;
        self.plans[number as usize].get_or_init(|| {
            let mut random = ChaCha8Rng::seed_from_u64(number);
            let mut plan = vec![self.epoch(genesis(), self.world.trust(), Vec::new())];
            for step in 0..RECONFIGURATIONS {
                let feature_level =
                    if Self::has_claims(seed) && step == 0 { 3 } else { FeatureLevel::NEWEST.get() };
                let parameters = Parameters { feature_level, ..*self.world.view.parameters() };
                let newcomer = signing_key(20 + step);
                plan.push(self.successor(plan.last().unwrap(), parameters, newcomer, &mut random));
            }
            plan
        })
    }

    fn epoch(&self, world: TestSigners, trust: Trust, proposals: Vec<ProposedView>) -> PlannedEpoch {
        let (mail_count, exchanges) =
            (self.mails.len() as u8, self.mails.iter().map(|mail| mail.id).collect());
        let inputs = RunInputs { world: Arc::new(world), mail_count, commands: BTreeMap::new(), exchanges };
        PlannedEpoch { inputs, trust: Arc::new(trust), proposals }
    }

    /// Refreshes the shares. It may also replace a member, and make another one the Byzantine member.
    pub(super) fn successor(
        &self,
        previous: &PlannedEpoch,
        parameters: Parameters,
        newcomer: SigningKey,
        random: &mut ChaCha8Rng,
    ) -> PlannedEpoch {
        let (old, mut trust) = (&previous.inputs.world, Trust::clone(&previous.trust));
        let mut identities = old.identities.clone();
        if random.random_bool(0.6) {
            identities[random.random_range(0..MEMBERS)] = newcomer;
        }
        if random.random_bool(0.5) {
            identities.swap(BYZANTINE, random.random_range(0..BYZANTINE));
        }
        let mut draft = old.view.constitution().draft();
        draft.parameters = parameters;
        for (member, key) in draft.members.iter_mut().zip(&identities) {
            member.identity = key.verifying_key();
        }
        let mut change = ApprovedChange::new(Change::new(&trust, draft, after(100_000)).unwrap());
        change.approve(&trust, &signing_key(OPERATOR)).unwrap();
        let (shares, new_shares) = reshare(old, change.change(), random);
        // With an empty log, a disaster recovery can lead to the planned view too.
        let logs = [(0, merkle::empty_root()), (1, Digest::of(b"rival"))];
        let view =
            change.change().view(&trust, new_shares.commitment().clone(), logs[0].0, logs[0].1).unwrap();
        trust.extend(view.clone(), token_of(&old.shares, &view.message())).unwrap();
        let proposals = logs.map(|log| ProposedView::new(change.clone(), new_shares.clone(), log));
        self.epoch(TestSigners { view, identities, shares, ..TestSigners::new() }, trust, proposals.into())
    }
}

fn reshare(old: &TestSigners, change: &Change, random: &mut ChaCha8Rng) -> (Vec<KeyShare>, NewShares) {
    let polynomials = [0, 1, 2].map(|dealer| Polynomial::of_share(&old.shares[dealer], 3, random).unwrap());
    let commitments = polynomials.each_ref().map(|it| it.commitment().unwrap());
    let dealings: Vec<_> = (0..).zip(&commitments).collect();
    let commitment = reshared_commitment(&old.view.constitution().commitment, &dealings).unwrap().to_bytes();
    let rows = |member| (0..).zip(polynomials.iter().map(|it| it.row(member))).collect::<Vec<_>>();
    let shares: Vec<_> = (0..MEMBERS as u16).map(|member| reshared_share(&rows(member)).unwrap()).collect();
    let ready = Message::Ready {
        cluster: change.cluster(),
        change: change.digest(),
        commitment: Digest::of(&commitment),
    };
    let mut writer = Writer::new();
    writer.map(3).uint(0).text("fairpost/new-shares/v1").uint(1).array(3);
    for point in commitment.chunks(48) {
        writer.bytes(point);
    }
    writer.uint(2).array(MEMBERS);
    for (member, share) in (0..).zip(&shares) {
        writer.array(2).uint(member).bytes(&share.sign(&ready).to_bytes());
    }
    (shares, NewShares::parse(&writer.finish()).unwrap())
}
