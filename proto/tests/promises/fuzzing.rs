//! Tests the formats against malicious input: every flipped bit is detected, and [`targets`] fuzzes each decoder.

mod from_vectors;
mod targets;

use std::sync::LazyLock;

use fairpost_fixtures::vectors::{Person, now, signing_key, vector_cluster};
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::{ApprovedChange, ChangeApproval};
use fairpost_proto::cose::{self, Payload, Signed};
use fairpost_proto::delivery_terms::{Address, DeliveryTerms};
use fairpost_proto::election_vote::VoteGrant;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::evidence::{self, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::key_ceremony::{NewShares, ResharingTranscript, Transcript};
use fairpost_proto::leader_suspicion::Suspicion;
use fairpost_proto::leader_transfer::Transfer;
use fairpost_proto::log_entry::{self, ClientCommand, Command, Entry, EntryHeader};
use fairpost_proto::misconduct::{self, Misconduct};
use fairpost_proto::proof::Proof;
use fairpost_proto::proposal_approval::{Approval, ApprovedProposal};
use fairpost_proto::public_key_file::PublicKeyCard;
use fairpost_proto::reinstatement::Reinstatement;
use fairpost_proto::request::Request;
use fairpost_proto::server_identity_file::{self, NodeCard};
use fairpost_proto::tls_key_binding::TlsKeyBinding;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::verify;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_proto::{armor, cert_chain, public_key_file, sealed_mail_header};

use crate::vectors::{
    self, acknowledgement, approved, proposal, request, round_justification, sample_node_card,
    sample_transcript, second_view, signed_by, statement, two_votes, with_token,
};

/// Runs every parser on `bytes`, and returns how many accept them.
fn parse_all(bytes: &[u8]) -> usize {
    fn signed<P: Payload>(bytes: &[u8]) -> bool {
        Signed::<P>::parse(bytes).is_ok()
    }
    let text = String::from_utf8_lossy(bytes);
    // `opens_rounds` must not panic on any input, and must be right for a valid entry.
    let opens_round = log_entry::opens_rounds(bytes);
    if let Ok(entry) = Entry::parse(bytes) {
        assert_eq!(opens_round, entry.commands.iter().any(|command| matches!(command, Command::Round(_))));
    }
    [
        signed::<Nro>(bytes),
        signed::<Nrr>(bytes),
        signed::<Withdrawal>(bytes),
        signed::<Refusal>(bytes),
        signed::<Request>(bytes),
        signed::<PublicKeyCard>(bytes),
        signed::<Vote>(bytes),
        signed::<EntryHeader>(bytes),
        signed::<RoundChangeStatement>(bytes),
        signed::<QuorumCertificateAck>(bytes),
        signed::<TlsKeyBinding>(bytes),
        signed::<VoteGrant>(bytes),
        signed::<NodeCard>(bytes),
        signed::<Approval>(bytes),
        signed::<ChangeApproval>(bytes),
        signed::<Reinstatement>(bytes),
        signed::<Suspicion>(bytes),
        signed::<Transfer>(bytes),
        signed::<EpochStart>(bytes),
        DeliveryTerms::parse(bytes).is_ok(),
        Leaf::parse(bytes).is_ok(),
        QuorumCertificate::parse(bytes).is_ok(),
        View::parse_genesis(bytes).is_ok(),
        View::parse_view(bytes, vector_cluster().cluster()).is_ok(),
        Trust::parse(bytes).is_ok(),
        ApprovedProposal::parse(bytes).is_ok(),
        ApprovedChange::parse(bytes).is_ok(),
        NewShares::parse(bytes).is_ok(),
        Transcript::parse(bytes).is_ok(),
        ResharingTranscript::parse(bytes).is_ok(),
        Proof::parse(bytes).is_ok(),
        Misconduct::parse(bytes).is_ok(),
        Entry::parse(bytes).is_ok(),
        Command::parse(bytes).is_ok(),
        sealed_mail_header::parse_header(bytes).is_ok(),
        public_key_file::check(bytes, vector_cluster().genesis.anchors(), now()).is_ok(),
        Address::parse(&text).is_ok(),
        armor::decode(armor::TRUST, &text).is_ok(),
    ]
    .into_iter()
    .filter(|is_accepted| *is_accepted)
    .count()
}

/// An entry with a command for each verdict, and one that opens a round if `opens_round` is set.
fn sample_entry(opens_round: bool) -> Vec<u8> {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let command =
        |verdict| ClientCommand { verdict, nro: nro.bytes().to_vec(), evidence: world.answer(verdict, &nro) };
    let mut commands: Vec<Command> = Verdict::ALL.map(command).map(Command::Party).to_vec();
    commands.extend(opens_round.then(|| Command::Round(round_justification(world, &nro))));
    let batch = log_entry::write_batch(&commands);
    let head = EntryHeader {
        cluster: world.cluster(),
        epoch: 0,
        term: 2,
        sequence: 5,
        previous: Digest::of(b"the head before"),
        time: now(),
        batch: Digest::of(&batch),
    };
    let key = &world.members[0];
    log_entry::write(&signed_by(head, key), &batch)
}

fn sample_grant() -> Vec<u8> {
    let (world, key) = (vector_cluster(), &vector_cluster().members[0]);
    let candidate = cert_chain::key_id(&world.members[1].verifying_key());
    let grant = VoteGrant { cluster: world.cluster(), epoch: 0, term: 7, candidate };
    signed_by(grant, key).bytes().to_vec()
}

fn sample_approval() -> Vec<u8> {
    let key = signing_key(0x41);
    let approval = Approval { proposal: proposal().digest() };
    signed_by(approval, &key).bytes().to_vec()
}

fn sample_approved_proposal() -> Vec<u8> {
    approved(proposal(), &[0x41, 0x42]).to_bytes()
}

fn sample_transfer() -> Vec<u8> {
    let (world, key) = (vector_cluster(), &vector_cluster().members[0]);
    let successor = cert_chain::key_id(&world.members[1].verifying_key());
    let transfer = Transfer { cluster: world.cluster(), epoch: 0, term: 7, successor };
    signed_by(transfer, key).bytes().to_vec()
}

fn sample_suspicion() -> Vec<u8> {
    let (world, key) = (vector_cluster(), &vector_cluster().members[0]);
    let suspect = cert_chain::key_id(&world.members[1].verifying_key());
    let suspicion = Suspicion { cluster: world.cluster(), epoch: 0, term: 7, suspect };
    signed_by(suspicion, key).bytes().to_vec()
}

fn sample_trust_file() -> Vec<u8> {
    let mut trust = vector_cluster().trust.clone();
    let (view, token) = with_token(second_view());
    trust.extend(view, token).unwrap();
    trust.to_bytes()
}

/// One valid encoding of each format.
fn samples() -> &'static [Vec<u8>] {
    static SAMPLES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(build_samples);
    &SAMPLES
}

fn build_samples() -> Vec<Vec<u8>> {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let receipt = world.answer(Verdict::Released, &nro).unwrap();
    vec![
        nro.payload().terms.bytes().to_vec(),
        nro.bytes().to_vec(),
        receipt.clone(),
        world.recipient.sign(request(world, &nro, Some(&receipt))).bytes().to_vec(),
        world.leaf(Verdict::Expired).to_bytes(),
        world.certificate(world.leaf(Verdict::Released), &[0, 1, 2]).to_bytes(),
        world.genesis.bytes().to_vec(),
        second_view().bytes().to_vec(),
        sample_trust_file(),
        sample_entry(true),
        sample_entry(false),
        statement(world, 0, |_| {}).bytes().to_vec(),
        acknowledgement(world, 0).bytes().to_vec(),
        sealed_mail_header::write_header(&nro),
        world.proof(&world.cmp2, Verdict::Released).to_bytes(),
        two_votes(Verdict::Withdrawn),
        sample_grant(),
        sample_node_card(),
        sample_approval(),
        sample_approved_proposal(),
        sample_transcript().to_bytes(),
        vectors::approved_change(vectors::change(), &[0x41, 0x42]).to_bytes(),
        vectors::new_shares().to_bytes(),
        vectors::resharing_transcript().to_bytes(),
        sample_suspicion(),
        sample_transfer(),
        vectors::epoch_start(0, now()).bytes().to_vec(),
    ]
}

fn flipped(bytes: &[u8], bit: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[bit / 8] ^= 1 << (bit % 8);
    bytes
}

/// Every `step`-th bit index. An odd step reaches every position within a byte.
fn bits(bytes: &[u8], step: usize) -> impl Iterator<Item = usize> {
    (0..bytes.len() * 8).step_by(step)
}

#[test]
fn each_object_is_accepted_by_exactly_one_parser() {
    for (index, sample) in samples().iter().enumerate() {
        assert_eq!(parse_all(sample), 1, "sample {index}");
    }
}

#[test]
fn evidence_with_a_flipped_bit_is_refused() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    // The view caches valid signatures, which must not hide a flipped bit.
    evidence::check_nro(&world.genesis, nro.bytes(), now()).unwrap();
    for bit in bits(nro.bytes(), 1) {
        let bytes = flipped(nro.bytes(), bit);
        assert!(evidence::check_nro(&world.genesis, &bytes, now()).is_err(), "bit {bit} of the NRO");
    }
    for verdict in [Verdict::Released, Verdict::Withdrawn, Verdict::Refused] {
        let answer = world.answer(verdict, &nro).unwrap();
        evidence::check(&world.genesis, verdict, nro.bytes(), Some(&answer), now()).unwrap();
        for bit in bits(&answer, 3) {
            let bytes = flipped(&answer, bit);
            let outcome = evidence::check(&world.genesis, verdict, nro.bytes(), Some(&bytes), now());
            assert!(outcome.is_err(), "bit {bit} of the evidence for {verdict}");
        }
    }
}

#[test]
fn a_trust_file_with_a_flipped_bit_is_refused() {
    let (world, trust) = (vector_cluster(), sample_trust_file());
    for bit in bits(&trust, 11) {
        if let Ok(trust) = Trust::parse(&flipped(&trust, bit)) {
            panic!("bit {bit}: cluster {}, which was {}", trust.cluster(), world.cluster());
        }
    }
}

#[test]
fn a_proof_with_a_flipped_bit_is_refused() {
    let world = vector_cluster();
    for verdict in [Verdict::Released, Verdict::Expired] {
        let proof = Proof { disclosure: None, ..world.proof(&world.cmp2, verdict) }.to_bytes();
        for bit in bits(&proof, 43) {
            // The claim and the votes' inclusion proofs are not signed, but a flip in them must be detected too.
            let outcome = Proof::parse(&flipped(&proof, bit)).map(|proof| verify(&proof, &world.trust));
            assert!(!matches!(outcome, Ok(Ok(_))), "bit {bit} of the proof for {verdict}");
        }
    }
}

#[test]
fn no_honest_member_can_be_convicted() {
    // No flipped bit in a proof of misconduct changes the culprit or the offence.
    let (world, proof) = (vector_cluster(), two_votes(Verdict::Withdrawn));
    let convicted = misconduct::verify(&Misconduct::parse(&proof).unwrap(), &world.trust).unwrap();
    for bit in bits(&proof, 37) {
        let outcome = Misconduct::parse(&flipped(&proof, bit));
        if let Ok(Ok(other)) = outcome.map(|proof| misconduct::verify(&proof, &world.trust)) {
            assert_eq!(other, convicted, "bit {bit}");
        }
    }
}

#[test]
fn an_entry_with_a_flipped_bit_is_refused() {
    let (world, entry) = (vector_cluster(), sample_entry(true));
    let leader = world.members[0].verifying_key();
    let is_accepted =
        |bytes: &[u8]| Entry::parse(bytes).is_ok_and(|entry| entry.head.verify(&leader).is_ok());
    assert!(is_accepted(&entry));
    for bit in bits(&entry, 3) {
        // The key id in the head is signed as well, so it can't be changed either.
        assert!(!is_accepted(&flipped(&entry, bit)), "bit {bit}");
    }
}

#[test]
fn no_flipped_bit_makes_another_cluster() {
    // Every byte of a node card, an approved proposal or change, new shares and a transcript is authenticated.
    let card = sample_node_card();
    server_identity_file::check(&card).unwrap();
    for bit in bits(&card, 1) {
        assert!(server_identity_file::check(&flipped(&card, bit)).is_err(), "bit {bit} of the card");
    }
    let approved = sample_approved_proposal();
    let agreed =
        |bytes: &[u8]| ApprovedProposal::parse(bytes).is_ok_and(|approved| approved.agreed().is_ok());
    assert!(agreed(&approved));
    for bit in bits(&approved, 3) {
        assert!(!agreed(&flipped(&approved, bit)), "bit {bit} of the approved proposal");
    }
    let (trust, change) = (&vector_cluster().trust, vectors::change());
    let approved = vectors::approved_change(change.clone(), &[0x41, 0x42]).to_bytes();
    let agreed =
        |bytes: &[u8]| ApprovedChange::parse(bytes).is_ok_and(|approved| approved.agreed(trust).is_ok());
    assert!(agreed(&approved));
    for bit in bits(&approved, 3) {
        assert!(!agreed(&flipped(&approved, bit)), "bit {bit} of the approved change");
    }
    let shares = vectors::new_shares().to_bytes();
    let is_valid =
        |bytes: &[u8]| NewShares::parse(bytes).is_ok_and(|shares| shares.check(&change, trust).is_ok());
    assert!(is_valid(&shares));
    for bit in bits(&shares, 7) {
        assert!(!is_valid(&flipped(&shares, bit)), "bit {bit} of the new shares");
    }
    let transcript = sample_transcript().to_bytes();
    let finished = |bytes: &[u8]| Transcript::parse(bytes).is_ok_and(|transcript| transcript.check().is_ok());
    assert!(finished(&transcript));
    for bit in bits(&transcript, 37) {
        assert!(!finished(&flipped(&transcript, bit)), "bit {bit} of the transcript");
    }
}

#[test]
fn an_object_that_is_too_large_is_not_read() {
    let (most, found) = (cose::MAX_BYTES, cose::MAX_BYTES + 1);
    let nro_error = |size: usize| Signed::<Nro>::parse(&vec![0xd2; size]).unwrap_err();
    assert!(
        matches!(nro_error(found), cose::Error::TooLarge { most: at_most, found: size } if (at_most, size) == (most, found))
    );
    // A statement has its own limit, because it contains a quorum certificate.
    let statement_limit = <RoundChangeStatement as Payload>::MAX_BYTES;
    let statement_error = |size: usize| Signed::<RoundChangeStatement>::parse(&vec![0xd2; size]).unwrap_err();
    assert!(
        matches!(statement_error(statement_limit + 1), cose::Error::TooLarge { most, .. } if most == statement_limit)
    );
    assert!(matches!(statement_error(statement_limit), cose::Error::Cbor(_)));
    assert!(matches!(nro_error(most), cose::Error::Cbor(_)));
    let found = log_entry::MAX_BYTES + 1;
    assert!(
        matches!(Entry::parse(&vec![0; found]), Err(log_entry::Error::TooLarge { found: size }) if size == found)
    );
    let found = fairpost_proto::cluster_config::MAX_BYTES + 1;
    let outcome = View::parse_genesis(&vec![0; found]);
    assert!(
        matches!(outcome, Err(fairpost_proto::cluster_config::Error::TooLarge { found: size }) if size == found)
    );
}

#[test]
fn nobody_signs_in_the_name_of_anothers_certificate() {
    let world = vector_cluster();
    let payload = world.nro(|_| {}).payload().clone();
    let (Person { chain, .. }, key) = (&world.sender, &world.impostor.key);
    let error = Signed::sign_as(payload, chain.clone(), key).unwrap_err();
    let expected = (world.sender.key_id(), world.impostor.key_id());
    assert!(
        matches!(error, cose::Error::ForeignCertificate { certified, held } if (certified, held) == expected)
    );
}

#[test]
fn a_small_order_key_verifies_nothing() {
    // Under the identity as a key, R = B and s = 1 satisfy RFC 8032's equation for any message at all.
    let world = vector_cluster();
    let mut identity = [0; 32];
    identity[0] = 1;
    let weak = ed25519_dalek::VerifyingKey::from_bytes(&identity).unwrap();
    let mut signature = [0x66; 64];
    (signature[0], signature[32]) = (0x58, 1);
    signature[33..].fill(0);
    let bare = ed25519_dalek::Signature::from_bytes(&signature);
    assert!(ed25519_dalek::Verifier::verify(&weak, b"anything", &bare).is_ok());

    let mut vote = world.vote(0, &world.leaf(Verdict::Released), |_| {}).0.bytes().to_vec();
    let start = vote.len() - signature.len();
    vote[start..].copy_from_slice(&signature);
    let outcome = Signed::<Vote>::parse(&vote).unwrap().verify(&weak);
    assert!(matches!(outcome, Err(cose::Error::Signature { .. })));
}
