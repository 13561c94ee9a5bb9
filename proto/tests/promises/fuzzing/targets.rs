//! Fuzzes every decoder of the formats with [`fairpost_hostile`], which documents the properties that a target must
//! satisfy.

use fairpost_fixtures::vectors::{judge, now, signing_key, vector_cluster};
use fairpost_hostile::{Target, run};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::{ApprovedChange, ChangeApproval};
use fairpost_proto::cose::{self, Payload, Signed, Signer};
use fairpost_proto::delivery_terms::{Address, DeliveryTerms};
use fairpost_proto::election_vote::VoteGrant;
use fairpost_proto::epoch::EpochStart;
use fairpost_proto::evidence::{self, MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::evidence_log::{self, Record};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, KeyId, Protocol, Timestamp, Verdict};
use fairpost_proto::key_ceremony::{
    self, Action, Ceremony, Kind, MemberSecrets, Message, NewShares, ResharingTranscript, Transcript,
};
use fairpost_proto::key_encryption::{self, EncryptedFileKey};
use fairpost_proto::key_share_escrow::{Escrow, OperatorKeyShare};
use fairpost_proto::leader_suspicion::Suspicion;
use fairpost_proto::leader_transfer::Transfer;
use fairpost_proto::log_entry::{self, ClientCommand, Command, Entry, EntryHeader};
use fairpost_proto::mail_sealing::{self, SealingPublicKey};
use fairpost_proto::merkle::{self, InclusionProof, MerkleFrontier};
use fairpost_proto::misconduct::{self, Misconduct};
use fairpost_proto::proof::Proof;
use fairpost_proto::proposal_approval::{Approval, ApprovedProposal};
use fairpost_proto::public_key_file::{self, PublicKeyCard};
use fairpost_proto::reinstatement::Reinstatement;
use fairpost_proto::request::Request;
use fairpost_proto::server_identity_file::{self, NodeCard};
use fairpost_proto::threshold_signing::{
    self, KeyShare, PolynomialCommitment, PublicKey, SharePublicKey, SignatureShare, Token,
};
use fairpost_proto::tls_key_binding::TlsKeyBinding;
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_proto::{armor, sealed_mail_header};

use super::{sample_entry, sample_grant, sample_suspicion, sample_transfer, sample_trust_file};
use crate::logbook::{check_log, file, sample_log};
use crate::vectors::{
    self, acknowledgement, request, round_justification, second_view, signed_by, statement, two_tokens,
    two_votes,
};

/// Words with which a signed object's errors locate the defect.
const SIGNED_LOCATIONS: &[&str] = &[
    " has length ",
    "the signed object has",
    "of type",
    "this is \"",
    "signature algorithm",
    "the signature",
    "the unprotected header",
    "the map has",
    "the CBOR tag",
    "kid",
    "x5chain",
    "the chain has",
    "certificate ",
    "Ed25519 key",
    "the key is for",
    "the signer's certificate",
    "the tag has",
    "the cluster id",
    "the exchange id",
    "the epoch",
    "digest",
    "root",
    "created",
    "expires",
    "the address",
    "address",
    "the nonce",
    "the protocol",
    "the terms",
    "the mail's deadline",
    "the sender",
    "the recipient",
    "the content",
    "the time",
    "time",
    "the method",
    "the round",
    "the certificate",
    "vote ",
    "the votes",
    "the leaf",
    "the verdict",
    "the NRO",
    "the evidence",
    "the inclusion p",
    "a node",
    "certificate: ",
    "the sealing key",
    "the candidate",
    "X25519 key",
];

/// The same for files and records.
const FILE_LOCATIONS: &[&str] = &[
    " has length ",
    "operator ",
    "approval threshold",
    "servers",
    "lifetime",
    "auditor ",
    "the leaf",
    "the round",
    "the verdict",
    "the NRO",
    "the evidence",
    "the batch",
    "the command",
    "what follows operators",
    "the statements",
    "the entry",
    "entry head",
    "vote ",
    "the votes",
    "the inclusion p",
    "a node",
    "the map has",
    "the tag has",
    "this is \"",
    "the exchange id",
    "time",
    "digest",
    "view: ",
    "the view",
    "the cluster configuration has",
    "epoch ",
    "member \"",
    "trust anchor",
    "the CA ",
    "the trust file",
    "the token",
    "a token",
    "valid token",
    "the proof",
    "misconduct: ",
    "the encrypted mail key",
];

/// The same for the records of an evidence log.
const LOG_LOCATIONS: &[&str] = &[
    "a record of the evidence log has",
    "the record's kind",
    "the node's name",
    "the log's",
    "the log before",
    "a vote's bitmap",
    "the signed statements",
    "the frontier",
    "Merkle tree of",
    "the token",
    "the acknowledgements",
    "the file's digest",
];

/// Parses a signed object and encodes it again, copying only the signature from the input.
fn reencode<P: Payload + Clone>(bytes: &[u8]) -> Result<Vec<u8>, cose::Error>
where
    P::Signer: Signer,
{
    let signed = Signed::<P>::parse(bytes)?;
    let (payload, signer) = (signed.payload().clone(), signed.signer().clone());
    // The memory limit is the decoder's, so this check must not hold two objects at once.
    drop(signed);
    let reencoded = Signed::sign(payload, signer, &signing_key(9));
    let end = reencoded.bytes().len().saturating_sub(64);
    let signature = bytes.get(bytes.len().saturating_sub(64)..).unwrap_or_default();
    Ok([&reencoded.bytes()[..end], signature].concat())
}

fn cose_target<P: Payload + Clone + 'static>(name: &'static str, seed: &[u8]) -> Target {
    Target::one_encoding(name, reencode::<P>).seed(seed).places(SIGNED_LOCATIONS)
}

fn signed_by_member<P: Payload<Signer = KeyId>>(payload: P) -> Vec<u8> {
    let key = &vector_cluster().members[0];
    signed_by(payload, key).bytes().to_vec()
}

#[test]
fn signed_objects_survive_fuzzing() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let receipt = world.answer(Verdict::Released, &nro).unwrap();
    let answer = MailReference::to(&nro);
    let card = PublicKeyCard {
        address: world.recipient.address.clone(),
        sealing_key: world.recipient.sealing.public(),
        created: now(),
    };
    let binding = TlsKeyBinding { tls_key: KeyId::new([7; 32]), created: now() };
    run(vec![
        Target::one_encoding("terms", |bytes| {
            DeliveryTerms::parse(bytes)
                .and_then(|terms| Ok(DeliveryTerms::new((*terms).clone())?.bytes().to_vec()))
        })
        .seed(nro.payload().terms.bytes())
        .places(SIGNED_LOCATIONS),
        cose_target::<Nro>("nro", nro.bytes()),
        cose_target::<Nrr>("nrr", &receipt),
        cose_target::<Withdrawal>("withdrawal", world.sender.sign(Withdrawal(answer)).bytes()),
        cose_target::<Refusal>("refusal", world.recipient.sign(Refusal(answer)).bytes()),
        cose_target::<Request>("request", world.recipient.sign(request(world, &nro, Some(&receipt))).bytes()),
        cose_target::<PublicKeyCard>("card", world.recipient.sign(card).bytes()),
        cose_target::<TlsKeyBinding>("tls-binding", &signed_by_member(binding)),
        cose_target::<VoteGrant>("grant", &sample_grant()),
        cose_target::<Suspicion>("suspicion", &sample_suspicion()),
        cose_target::<Transfer>("transfer", &sample_transfer()),
        cose_target::<EpochStart>("epoch-start", vectors::epoch_start(0, now()).bytes())
            .places(&["the start", "epoch"]),
        cose_target::<Vote>("vote", world.vote(0, &world.leaf(Verdict::Released), |_| {}).0.bytes()),
        cose_target::<RoundChangeStatement>("statement", statement(world, 0, |_| {}).bytes()).seed(
            statement(world, 0, |statement| (statement.certificate, statement.receipt) = (None, None))
                .bytes(),
        ),
        cose_target::<QuorumCertificateAck>("acknowledgement", acknowledgement(world, 0).bytes()),
        cose_target::<EntryHeader>("entry-head", Entry::parse(&sample_entry(true)).unwrap().head.bytes()),
    ]);
}

/// Words with which a key ceremony's errors locate the defect.
const DKG_LOCATIONS: &[&str] = &[
    " has length ",
    "the signed object has",
    "of type",
    "this is \"",
    "signature algorithm",
    "the signature",
    "the unprotected header",
    "the map has",
    "the CBOR tag",
    "the tag has",
    "kid",
    "typ",
    "the proposal",
    "proposal",
    "the attempt",
    "attempt ",
    "the participants",
    "a participant",
    "X25519 key",
    "dealing",
    "the rows",
    "row",
    "the complaints",
    "a complaint",
    "share",
    "state saved on disk",
    "digest",
];

fn message_of(kind: Kind) -> Vec<u8> {
    let log = vectors::ceremony();
    log.into_iter().find(|message| Message::parse(message).unwrap().kind() == kind).unwrap()
}

fn dkg_target<P: Payload + Clone + 'static>(name: &'static str, kind: Kind) -> Target {
    cose_target::<P>(name, &message_of(kind)).places(DKG_LOCATIONS).memory(24, 512 << 10)
}

#[test]
fn ceremony_messages_and_secrets_survive_fuzzing() {
    let log = vectors::ceremony();
    let mut begun = Ceremony::new(vectors::proposal());
    begun.apply(&Message::parse(&log[0]).unwrap()).unwrap();
    let mut joined = begun.clone();
    log[1..5].iter().for_each(|join| joined.apply(&Message::parse(join).unwrap()).unwrap());
    let mut rng = <rand_chacha::ChaCha20Rng as rand::SeedableRng>::seed_from_u64(1);
    let Some(Action::Keep(secrets)) =
        begun.next(&vector_cluster().members[0], None, &mut rng).unwrap().into_iter().next()
    else {
        panic!("expected secrets to store");
    };
    // Points and coefficients are larger in memory than on the wire.
    let target = |target: Target| target.places(DKG_LOCATIONS).memory(24, 512 << 10);
    run(vec![
        dkg_target::<key_ceremony::BeginAttempt>("ceremony-begin", Kind::Begin),
        dkg_target::<key_ceremony::JoinAttempt>("ceremony-join", Kind::Join),
        dkg_target::<key_ceremony::KeyShareDealing>("ceremony-dealing", Kind::Dealing),
        dkg_target::<key_ceremony::ShareCheckReport>("ceremony-report", Kind::Report),
        dkg_target::<key_ceremony::DisputedShareReveal>("ceremony-opening", Kind::Opening),
        dkg_target::<key_ceremony::AcceptedDealersVote>("ceremony-set", Kind::Qualified),
        dkg_target::<key_ceremony::KeyShareProof>("ceremony-proof", Kind::Proof),
        target(Target::one_encoding("ceremony-message", |bytes| {
            Message::parse(bytes).map(|message| message.bytes().to_vec())
        }))
        .seed(message_of(Kind::Join))
        .seed(message_of(Kind::Proof)),
        target(Target::new("ceremony-apply", move |bytes| {
            let message = Message::parse(bytes).map_err(|error| error.to_string())?;
            joined.clone().apply(&message).map_err(|error| error.to_string())
        }))
        .seed(message_of(Kind::Dealing)),
        target(Target::one_encoding("ceremony-kept", |bytes| {
            MemberSecrets::parse(bytes).map(|secrets| secrets.to_bytes().to_vec())
        }))
        .seed(secrets.to_bytes().to_vec()),
        Target::one_encoding("proposal", |bytes| {
            let proposal = Proposal::parse(bytes).map_err(|error| error.to_string())?;
            let reencoded = Proposal::new(proposal.name(), proposal.draft().clone());
            reencoded.map(|reencoded| reencoded.bytes().to_vec()).map_err(|error| error.to_string())
        })
        .seed(vectors::proposal().bytes())
        .places(&["proposal: "])
        .memory(24, 512 << 10),
    ]);
}

#[test]
fn resharing_inputs_and_results_survive_fuzzing() {
    let (world, change) = (vector_cluster(), vectors::change());
    let approved = vectors::approved_change(vectors::change(), &[0x41, 0x42]).to_bytes();
    let (shares, transcript) = (vectors::new_shares().to_bytes(), vectors::resharing_transcript().to_bytes());
    let approval = signed_by_member(ChangeApproval { change: change.digest() });
    let files: &[&str] =
        &["change", "the next epoch", "approv", "transcript", "new shares", "a proof", "the proofs"];
    let configure = |target: Target| target.places(DKG_LOCATIONS).places(files).memory(24, 512 << 10);
    run(vec![
        configure(cose_target::<ChangeApproval>("change-approval", &approval)),
        configure(cose_target::<Reinstatement>(
            "reinstatement",
            &signed_by_member(Reinstatement { change: change.digest() }),
        )),
        configure(Target::one_encoding("approved-change", |bytes| {
            ApprovedChange::parse(bytes).map(|approved| approved.to_bytes())
        }))
        .seed(approved.clone()),
        configure(Target::new("check-change", |bytes| {
            ApprovedChange::parse(bytes).and_then(|approved| approved.agreed(&world.trust).map(drop))
        }))
        .seed(approved),
        configure(Target::one_encoding("new-shares", |bytes| {
            NewShares::parse(bytes).map(|shares| shares.to_bytes())
        }))
        .seed(shares.clone()),
        configure(Target::new("check-new-shares", move |bytes| {
            NewShares::parse(bytes).and_then(|shares| shares.check(&change, &world.trust))
        }))
        .seed(shares),
        configure(Target::one_encoding("resharing-transcript", |bytes| {
            ResharingTranscript::parse(bytes).map(|transcript| transcript.to_bytes())
        }))
        .seed(transcript.clone()),
        configure(Target::new("check-resharing-transcript", |bytes| {
            ResharingTranscript::parse(bytes).and_then(|transcript| transcript.check(&world.trust))
        }))
        .seed(transcript),
        configure(Target::one_encoding("resharing-kept", |bytes| {
            MemberSecrets::parse(bytes).map(|secrets| secrets.to_bytes().to_vec())
        }))
        .seed(vectors::resharing_secrets().to_bytes().to_vec()),
    ]);
}

#[test]
fn escrows_survive_fuzzing() {
    let (escrow, [part, _]) = vectors::escrow(1);
    let configure = |target: Target| target.places(&["escrow"]);
    run(vec![
        configure(Target::one_encoding("escrow", |bytes| {
            Escrow::parse(bytes).map(|escrow| escrow.to_bytes())
        }))
        .seed(escrow),
        configure(Target::one_encoding("key-part", |bytes| {
            OperatorKeyShare::parse(bytes).map(|part| part.to_bytes().to_vec())
        }))
        .seed(part),
    ]);
}

#[test]
fn ceremony_inputs_and_results_survive_fuzzing() {
    let approval = signed_by_member(Approval { proposal: vectors::proposal().digest() });
    let approved = vectors::approved(vectors::proposal(), &[0x41, 0x42]).to_bytes();
    let transcript = vectors::sample_transcript().to_bytes();
    let card = |target: Target| target.places(SIGNED_LOCATIONS).places(&["node card", "the card", "member"]);
    let configure = |target: Target| target.places(DKG_LOCATIONS).memory(24, 512 << 10);
    let files: &[&str] = &["approv", "transcript"];
    run(vec![
        card(cose_target::<NodeCard>("node-card", &vectors::sample_node_card())),
        card(Target::new("check-node-card", server_identity_file::check)).seed(vectors::sample_node_card()),
        cose_target::<Approval>("approval", &approval).places(&["the proposal"]),
        configure(Target::one_encoding("approved-proposal", |bytes| {
            ApprovedProposal::parse(bytes).map(|approved| approved.to_bytes())
        }))
        .seed(approved)
        .places(files),
        configure(Target::one_encoding("transcript", |bytes| {
            Transcript::parse(bytes).map(|transcript| transcript.to_bytes())
        }))
        .seed(transcript.clone())
        .places(files),
        configure(Target::new("check-transcript", |bytes| Transcript::parse(bytes)?.check()))
            .seed(transcript)
            .places(files),
    ]);
}

#[test]
fn cluster_records_survive_fuzzing() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let evidence = world.answer(Verdict::Refused, &nro);
    let command =
        Command::Party(ClientCommand { verdict: Verdict::Refused, nro: nro.bytes().to_vec(), evidence });
    let records = |target: Target| target.places(FILE_LOCATIONS);
    run(vec![
        records(Target::one_encoding("leaf", |bytes| Leaf::parse(bytes).map(|leaf| leaf.to_bytes())))
            .seed(world.leaf(Verdict::Expired).to_bytes())
            .seed(world.leaf(Verdict::Released).to_bytes()),
        records(Target::one_encoding("command", |bytes| Command::parse(bytes).map(|read| read.to_bytes())))
            .seed(command.to_bytes())
            .seed(Command::Round(round_justification(world, &nro)).to_bytes()),
        records(Target::one_encoding("entry", |bytes| {
            Entry::parse(bytes)
                .map(|entry| log_entry::write(&entry.head, &log_entry::write_batch(&entry.commands)))
        }))
        .seed(sample_entry(true)),
        records(Target::one_encoding("certificate", |bytes| {
            QuorumCertificate::parse(bytes).map(|certificate| certificate.to_bytes())
        }))
        .seed(world.certificate(world.leaf(Verdict::Released), &[0, 1, 2]).to_bytes()),
        Target::one_encoding("letter", |bytes| {
            sealed_mail_header::parse_header(bytes).map(|nro| sealed_mail_header::write_header(&nro))
        })
        .places(SIGNED_LOCATIONS)
        .seed(sealed_mail_header::write_header(&nro)),
    ]);
}

#[test]
fn trust_formats_survive_fuzzing() {
    let world = vector_cluster();
    let cluster = world.cluster();
    // A commitment's points are larger in memory than on the wire.
    let configure = |target: Target| target.places(FILE_LOCATIONS).memory(24, 512 << 10);
    run(vec![
        configure(Target::new("genesis", View::parse_genesis)).seed(world.genesis.bytes()),
        configure(Target::new("view", move |bytes| View::parse_view(bytes, cluster)))
            .seed(second_view().bytes()),
        configure(Target::one_encoding("trust", |bytes| Trust::parse(bytes).map(|trust| trust.to_bytes())))
            .seed(sample_trust_file()),
        configure(Target::one_encoding("proof", |bytes| Proof::parse(bytes).map(|proof| proof.to_bytes())))
            .seed(world.proof(&world.cmp2, Verdict::Released).to_bytes())
            .seed(world.proof(&world.cmp1, Verdict::Expired).to_bytes()),
        configure(Target::one_encoding("misconduct", |bytes| {
            Misconduct::parse(bytes).map(|misconduct| misconduct.to_bytes())
        }))
        .seed(two_votes(Verdict::Withdrawn))
        .seed(two_tokens()),
        configure(Target::new("convict", move |bytes| {
            misconduct::verify(&Misconduct::parse(bytes)?, &world.trust)
        }))
        .seed(two_votes(Verdict::Refused)),
        Target::new("armoured-trust", |bytes| armor::decode(armor::TRUST, &String::from_utf8_lossy(bytes)))
            .seed(armor::encode(armor::TRUST, world.genesis.bytes()))
            .places(&["block", "the file has"]),
        Target::new("armoured-card", |bytes| armor::decode(armor::CARD, &String::from_utf8_lossy(bytes)))
            .seed(format!("Hello,\r\n{}\r\n-- \r\nBob", armor::encode(armor::CARD, b"card")))
            .places(&["block", "the file has"]),
    ]);
}

#[test]
fn evidence_logs_survive_fuzzing() {
    let records = sample_log().records;
    let log_file = file(&records).unwrap();
    let mut record =
        Target::one_encoding("evidence-record", |bytes| Record::parse(bytes).map(|record| record.to_bytes()))
            .places(SIGNED_LOCATIONS)
            .places(FILE_LOCATIONS)
            .places(LOG_LOCATIONS);
    for one in records.iter().take(3).chain(records.last()) {
        record = record.seed(one.to_bytes());
    }
    run(vec![
        record,
        Target::new("evidence-log", |bytes| {
            let mut reader = evidence_log::Reader::new(bytes);
            while reader.next()?.is_some() {}
            Ok::<_, evidence_log::Error>(())
        })
        .seed(log_file.clone())
        .places(&["in record "]),
        Target::new("verify-evidence-log", check_log)
            .seed(log_file)
            .places(&[
                "in record ",
                "the log of cluster ",
                "the log is from ",
                "order: ",
                "tree: ",
                "votes: ",
                "statements: ",
            ])
            .places(&["acknowledgements: ", "token: ", "once: ", "end: "])
            .memory(24, 2 << 20),
    ]);
}

#[test]
fn verifiers_survive_fuzzing() {
    let world = vector_cluster();
    let nro = world.nro(|_| {});
    let receipt = world.answer(Verdict::Released, &nro).unwrap();
    let card = PublicKeyCard {
        address: world.recipient.address.clone(),
        sealing_key: world.recipient.sealing.public(),
        created: now(),
    };
    let sealed_mail = world.cmp2.container.clone();
    let proof = world.proof(&world.cmp2, Verdict::Released).to_bytes();
    let container = |bytes: &[u8]| {
        judge(&world.proof(&world.cmp2, Verdict::Released).to_bytes(), &world.trust, Some(bytes))
    };
    let steps: &[&str] = &[
        "trust check failed: ",
        "NRO: ",
        "evidence: ",
        "certificate: ",
        "signature (token) on",
        "mail content check failed: ",
        "proof: ",
        "the proof has",
        "key in the proof",
    ];
    run(vec![
        Target::new("check-nro", move |bytes| evidence::check_nro(&world.genesis, bytes, now()))
            .seed(nro.bytes())
            .places(&[
                "NRO",
                "the terms",
                "(terms)",
                "the mail is for cluster",
                "the mail's deadline",
                "the mail is dated",
                "the sender's certificate",
            ]),
        Target::new("check-receipt", move |bytes| {
            evidence::check(&world.genesis, Verdict::Released, nro.bytes(), Some(bytes), now())
        })
        .seed(receipt)
        .places(&["receipt", "NRR"]),
        Target::new("check-card", move |bytes| public_key_file::check(bytes, world.genesis.anchors(), now()))
            .seed(world.recipient.sign(card).bytes())
            .places(&["card"]),
        Target::new("judge", move |bytes| judge(bytes, &world.trust, None))
            .seed(proof)
            .places(steps)
            .memory(24, 512 << 10),
        Target::new("judge-mail", container).seed(sealed_mail).places(steps).memory(8, 1 << 20),
    ]);
}

#[test]
fn sealed_mails_survive_fuzzing() {
    let world = vector_cluster();
    let body = |container: &[u8]| {
        let mut rest = container;
        mail_sealing::read_header(&mut rest).unwrap();
        rest.to_vec()
    };
    let places: &[&str] = &[
        "a sealed mail begins",
        "the sealed mail",
        "the body",
        "the age header",
        "the stanza",
        "an exchange id",
        "the digest of a lock",
        "the mail is sealed for",
        "the lock",
        "the encrypted mail key",
        "what its sender signed",
    ];
    let inspect_target = |name, exchange: &fairpost_fixtures::vectors::Exchange, protocol| {
        let id = exchange.nro.payload().terms.exchange();
        Target::new(name, move |bytes| mail_sealing::inspect(bytes, protocol, id))
            .seed(body(&exchange.container))
            .places(places)
    };
    let open_target = |name, exchange: &'static fairpost_fixtures::vectors::Exchange, protocol| {
        let terms = &exchange.nro.payload().terms;
        let stanza =
            mail_sealing::inspect(&body(&exchange.container)[..], protocol, terms.exchange()).unwrap();
        let lock = stanza.lock_for(&world.recipient.sealing).unwrap();
        let token = world.token(Verdict::Released, terms.exchange());
        let content = terms.content;
        Target::new(name, move |bytes| mail_sealing::open(bytes, &lock, &token, content, std::io::sink()))
            .seed(body(&exchange.container))
            .places(places)
            .memory(8, 1 << 20)
    };
    run(vec![
        Target::one_encoding("container", |bytes| {
            let mut rest = bytes;
            let header = mail_sealing::read_header(&mut rest)?;
            let mut reencoded = Vec::new();
            mail_sealing::write_header(&header, &mut reencoded)?;
            Ok::<_, mail_sealing::Error>([&reencoded, rest].concat())
        })
        .seed(world.cmp1.container.clone())
        .places(places),
        inspect_target("age-header-cmp1", &world.cmp1, Protocol::Cmp1),
        inspect_target("age-header-cmp2", &world.cmp2, Protocol::Cmp2),
        open_target("body-cmp1", &world.cmp1, Protocol::Cmp1),
        open_target("body-cmp2", &world.cmp2, Protocol::Cmp2),
    ]);
}

#[test]
fn points_keys_and_certificates_survive_fuzzing() {
    let world = vector_cluster();
    let token = world.token(Verdict::Released, world.leaf(Verdict::Released).exchange);
    let message =
        threshold_signing::Message::released(world.cluster(), world.leaf(Verdict::Released).exchange);
    let share = world.shares[0].sign(&message);
    let lock = world.cmp2.disclosure.clone().unwrap();
    let configure = |target: Target| {
        target.places(&[
            "public key",
            "share key",
            "share",
            "token",
            "commitment",
            "encrypted mail key",
            "X25519 key",
            "a key share",
        ])
    };
    let certificates: &[&str] = &[
        "certificate ",
        "the chain has",
        "Ed25519 key",
        "the key is for",
        "trust anchor",
        "the signer's certificate",
    ];
    let chain = world.sender.chain.certificates()[0].clone();
    run(vec![
        configure(Target::one_encoding("public-key", |bytes| {
            PublicKey::parse(bytes).map(|key| key.to_bytes().to_vec())
        }))
        .seed(world.genesis.public_key().to_bytes()),
        configure(Target::one_encoding("share-key", |bytes| {
            SharePublicKey::parse(bytes).map(|key| key.to_bytes().to_vec())
        }))
        .seed(world.genesis.share_keys()[0].to_bytes()),
        configure(Target::one_encoding("token", |bytes| {
            Token::parse(bytes).map(|token| token.to_bytes().to_vec())
        }))
        .seed(token.to_bytes()),
        configure(Target::one_encoding("share", |bytes| {
            SignatureShare::parse(bytes).map(|share| share.to_bytes().to_vec())
        }))
        .seed(share.to_bytes()),
        configure(Target::one_encoding("commitment", |bytes| {
            PolynomialCommitment::parse(bytes, 3).map(|commitment| commitment.to_bytes())
        }))
        .seed(world.commitment.to_bytes()),
        configure(Target::one_encoding("key-share", |bytes| {
            let bytes = bytes.try_into().map_err(|_| "a key share has 32 bytes".to_owned())?;
            KeyShare::from_bytes(bytes)
                .map(|share| share.to_bytes().to_vec())
                .map_err(|error| error.to_string())
        }))
        .seed(world.shares[0].to_bytes().to_vec()),
        configure(Target::one_encoding("lock", |bytes| {
            EncryptedFileKey::parse(bytes).map(|lock| lock.to_bytes().to_vec())
        }))
        .seed(lock.to_bytes()),
        configure(Target::new("unlock", move |bytes| {
            EncryptedFileKey::parse(bytes)?.unlock(&token)?;
            Ok::<_, key_encryption::Error>(())
        }))
        .seed(lock.to_bytes()),
        configure(Target::one_encoding("sealing-key", |bytes| {
            let bytes = bytes.try_into().map_err(|_| "an X25519 key has 32 bytes".to_owned())?;
            let key = SealingPublicKey::from_bytes(bytes).map_err(|error| error.to_string())?;
            Ok::<_, String>(key.to_bytes().to_vec())
        }))
        .seed(world.recipient.sealing.public().to_bytes()),
        Target::one_encoding("x509-chain", |bytes| {
            Chain::parse(vec![bytes.to_vec()]).map(|chain| chain.certificates().concat())
        })
        .seed(chain)
        .places(certificates)
        // A certificate is read twice, and its names and extensions become many small values.
        .memory(24, 512 << 10),
        Target::one_encoding("x509-anchor", |bytes| {
            Anchor::parse(bytes.to_vec()).map(|anchor| anchor.der().to_vec())
        })
        .seed(world.genesis.anchors()[0].der())
        .places(certificates)
        .memory(24, 512 << 10),
        Target::new("address", |bytes| Address::parse(&String::from_utf8_lossy(bytes)))
            .seed(world.sender.address.as_str())
            .places(&["address"]),
    ]);
}

/// Splits fuzz input into three 8-byte numbers and any number of hashes.
fn numbers(bytes: &[u8]) -> (Vec<u64>, Vec<Digest>) {
    let (front, rest) = bytes.split_at(bytes.len().min(24));
    let number = |chunk: &[u8]| chunk.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
    let numbers = front.chunks(8).map(number).chain([0; 3]).take(3).collect();
    (numbers, rest.as_chunks::<32>().0.iter().filter_map(|chunk| Digest::from_slice(chunk)).collect())
}

#[test]
fn merkle_proofs_survive_fuzzing() {
    let leaves: Vec<Digest> = (0..7_u8).map(|byte| Digest::of(&[byte])).collect();
    let root = merkle::root(&leaves);
    let encode = |numbers: [u64; 3], path: &[Digest]| {
        let path = path.iter().flat_map(|node| node.as_bytes().to_vec());
        numbers.iter().flat_map(|number| number.to_be_bytes()).chain(path).collect::<Vec<u8>>()
    };
    let inclusion = merkle::inclusion(&leaves, 4).unwrap();
    let leaf = leaves[4];
    let mut frontier = MerkleFrontier::new();
    leaves.iter().for_each(|leaf| drop(frontier.push(*leaf)));
    let places: &[&str] = &["Merkle tree of", "the Merkle", "there is no leaf", "the frontier"];
    run(vec![
        Target::new("inclusion-proof", move |bytes| {
            let (numbers, path) = numbers(bytes);
            InclusionProof { tree_size: numbers[0], leaf_index: numbers[1], path }.verify(&leaf, &root)
        })
        .seed(encode([inclusion.tree_size, inclusion.leaf_index, 0], &inclusion.path))
        .places(places),
        Target::new("frontier", |bytes| {
            let (numbers, path) = numbers(bytes);
            let mut frontier = MerkleFrontier::from_parts(numbers[0], path)?;
            if numbers[0] < merkle::MAX_SIZE {
                frontier.push(Digest::of(b"one more"));
            }
            Ok::<_, merkle::Error>(frontier.root())
        })
        .seed(encode([7, 0, 0], frontier.to_parts().1))
        .places(places),
    ]);
}

#[test]
fn timestamps_survive_fuzzing() {
    run(vec![
        Target::new("time", |bytes| {
            let number = bytes.iter().take(8).fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
            let time = Timestamp::from_millis(number).ok_or("a time: beyond the year 9999")?;
            Ok::<_, &str>(time.to_string())
        })
        .seed(now().millis().to_be_bytes())
        .places(&["a time"]),
    ]);
}
