//! Test vectors for log entries, election vote grants, leader suspicions and TLS key bindings, all signed by servers.

use fairpost_fixtures::vectors::{VectorCluster, after, now, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::{self, VoteGrant};
use fairpost_proto::ids::{Digest, KeyId, Verdict};
use fairpost_proto::leader_suspicion::{self, Suspicion};
use fairpost_proto::log_entry::{self, ClientCommand, Command, Entry, EntryHeader};
use fairpost_proto::tls_key_binding::{self, TlsKeyBinding};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::revocation::revocation;
use super::upgrade::upgrade;
use super::{VectorFile, error_text, hex_field, round_justification, signed_by};
use crate::item::{Item, bytes, text};

/// The first member's signed entry header for `batch`.
fn head(world: &VectorCluster, batch: &[u8]) -> Signed<EntryHeader> {
    let head = EntryHeader {
        cluster: world.cluster(),
        epoch: 0,
        term: 2,
        sequence: 5,
        previous: Digest::of(b"the head before"),
        time: now(),
        batch: Digest::of(batch),
    };
    signed_by(head, &world.members[0])
}

#[test]
fn entries_are_accepted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let nro = world.nro(|_| {});
    let command = |verdict: Verdict| {
        let (nro, evidence) = (nro.bytes().to_vec(), world.answer(verdict, &nro));
        Command::Party(ClientCommand { verdict, nro, evidence })
    };
    let identity = hex::encode(world.members[0].verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "leader": identity, "entry": hex::encode(bytes) });
    let entry_with = |batch: &[u8]| log_entry::write(&head(world, batch), batch);
    let one = log_entry::write_batch(&[command(Verdict::Released)]);
    vectors.valid("receipt", "One receipt.", fields(&entry_with(&one)));
    let all = log_entry::write_batch(&Verdict::ALL.map(command));
    vectors.valid("all", "One command of each of a party's kinds.", fields(&entry_with(&all)));
    let round = log_entry::write_batch(&[Command::Round(round_justification(world, &nro))]);
    vectors.valid("round", "A later round, with a receipt and a withdrawal.", fields(&entry_with(&round)));
    let upgrade = log_entry::write_batch(&[Command::Upgrade(upgrade(world).to_bytes())]);
    vectors.valid("upgrade", "The cluster goes to level 2.", fields(&entry_with(&upgrade)));
    let revocation = revocation(world, &[signing_key(0x41), signing_key(0x42)]);
    let revoked = log_entry::write_batch(&[Command::Revoke(revocation.to_bytes())]);
    vectors.valid("revocation", "A certificate counts no more.", fields(&entry_with(&revoked)));

    let item = Item::decode(&entry_with(&one));
    vectors.faults("", faults::encoding(&item), fields);
    let envelope = Envelope::decode(head(world, &one).bytes(), &world.members[0]);
    let embedded = |head: &[u8]| fields(&item.with(0, bytes(head)).encode());
    let values = vec![
        ("cluster-short", "31 bytes.", 1, bytes([1; 31]), "the cluster id has length 31"),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("previous-short", "31 bytes.", 5, bytes([1; 31]), "the previous head's digest has length 31"),
        (
            "time-year-10000",
            "One millisecond too late.",
            6,
            Item::Uint(253_402_300_800_000),
            "the entry's time is",
        ),
        ("batch-other", "Signed for another batch.", 7, bytes([9; 32]), "but the header has 0909"),
    ];
    vectors.envelope_faults("head-", &envelope, values, embedded);
    let swapped = item.with(1, bytes(&all)).encode();
    vectors.invalid("batch-swapped", "Another batch.", "but the header has", fields(&swapped));

    let batch = Item::decode(&one);
    let mut batches = vec![
        fault("empty", "No command.", "the batch has length 0, expected one or more", vec![0x80]),
        fault("1025", "Too many commands.", "the batch has length 1025", vec![0x99, 0x04, 0x01]),
        fault("trailing", "A byte after the end.", "1 trailing bytes follow", [&one[..], &[0]].concat()),
    ];
    let first = batch.clone().items()[0].clone();
    let mut commands = faults::encoding(&first);
    // Within a batch, a command's trailing or missing bytes cause other errors.
    commands.retain(|fault| fault.name != "trailing" && fault.name != "missing-last");
    commands.extend(faults::values(
        &first,
        vec![
            ("kind-0", "No such command.", 0, Item::Uint(0), "the command's kind is 0, expected 1 to 7"),
            ("kind-8", "No such command.", 0, Item::Uint(8), "the command's kind is 8, expected 1 to 7"),
            (
                "kind-257",
                "1, if one looks at one byte only.",
                0,
                Item::Uint(257),
                "the command's kind is 257",
            ),
            (
                "kind-6",
                "An upgrade with a receipt.",
                0,
                Item::Uint(6),
                "what follows operators' approvals is",
            ),
            ("kind-5", "Another kind's keys.", 0, Item::Uint(5), "an array expected"),
            ("nro-null", "No NRO.", 1, Item::Null, "a byte string expected"),
            ("evidence-text", "Text for evidence.", 2, text("yes"), "a byte string expected"),
        ],
    ));
    let command = |name: &'static str, commands: Vec<Fault>| {
        commands.into_iter().map(move |fault| Fault {
            name: format!("{name}-{}", fault.name),
            error: fault.error.replace(" at 0", " at 1").replace(" at 1, found an unsigned", ""),
            bytes: [&[0x81], &fault.bytes[..]].concat(),
            ..fault
        })
    };
    batches.extend(command("command", commands));
    let round_command = Item::decode(&round).items()[0].clone();
    let statement = round_command.clone().at(2).items()[0].clone();
    let list = |count: usize| Item::Array(vec![statement.clone(); count]);
    let mut round_faults = faults::encoding(&round_command);
    round_faults.retain(|fault| fault.name != "trailing" && fault.name != "missing-last");
    round_faults.extend(faults::values(
        &round_command,
        vec![
            ("no-statements", "Nobody states anything.", 2, list(0), "the statements has length 0"),
            (
                "65-statements",
                "More than a cluster has servers.",
                2,
                list(65),
                "the statements has length 65",
            ),
            (
                "statement-null",
                "Null for a statement.",
                2,
                Item::Array(vec![Item::Null]),
                "a byte string expected",
            ),
            ("receipt-text", "Text for a receipt.", 3, text("yes"), "a byte string expected"),
            ("withdrawal-text", "Text for a withdrawal.", 4, text("yes"), "a byte string expected"),
            ("refusal-text", "Text for a refusal.", 5, text("yes"), "a byte string expected"),
        ],
    ));
    batches.extend(command("round", round_faults));
    for fault in &mut batches {
        // Offsets within a batch differ from those within a single command.
        fault.error = without_offset(&fault.error);
        fault.bytes = entry_with(&fault.bytes);
    }
    vectors.faults("batch-", batches, fields);
    vectors.check("entry.json", |vector| {
        let bytes = hex_field(vector, "entry");
        let entry = Entry::parse(&bytes).map_err(error_text)?;
        let leader = hex_field(vector, "leader").try_into().unwrap();
        entry.head.verify(&ed25519_dalek::VerifyingKey::from_bytes(&leader).unwrap()).map_err(error_text)?;
        assert_eq!(log_entry::write(&entry.head, &log_entry::write_batch(&entry.commands)), bytes);
        Ok(())
    });
}

fn without_offset(error: &str) -> String {
    match error.split_once(" at ") {
        Some((before, _)) if !before.is_empty() => before.to_owned(),
        _ => error.to_owned(),
    }
}

#[test]
fn grants_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let (voter, candidate) = (&world.members[0], key_id(&world.members[1].verifying_key()));
    let grant = VoteGrant { cluster: world.cluster(), epoch: 0, term: 7, candidate };
    let identity = hex::encode(voter.verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "voter": identity, "term": 7, "candidate": candidate.to_string(), "grant": hex::encode(bytes) });
    let signed = signed_by(grant, voter);
    vectors.valid("grant", "A member lets another lead.", fields(signed.bytes()));
    let envelope = Envelope::decode(signed.bytes(), voter);
    let values = vec![
        ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "found VoteGrant { cluster: ClusterId(0909"),
        ("epoch-other", "Another view.", 2, Item::Uint(1), "epoch: 1, term: 7"),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("term-other", "Another term.", 3, Item::Uint(8), "term: 8"),
        ("candidate-other", "Another candidate.", 4, bytes([9; 32]), "candidate: KeyId(0909"),
        ("candidate-short", "31 bytes.", 4, bytes([9; 31]), "the candidate's key id has length 31"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    vectors.misplaced_vote("vote-as-grant", "A vote lets nobody lead.", fields);
    let forged = Signed::sign(grant, key_id(&voter.verifying_key()), &world.members[1]);
    let error = "the signature on this application/vnd.fairpost.grant+cose is not by key";
    vectors.invalid("forged", "The candidate signed for the voter.", error, fields(forged.bytes()));
    vectors.check("grant.json", |vector| {
        let signed = Signed::<VoteGrant>::parse(&hex_field(vector, "grant")).map_err(error_text)?;
        let identity = hex_field(vector, "voter").try_into().unwrap();
        let identity = ed25519_dalek::VerifyingKey::from_bytes(&identity).unwrap();
        let candidate = KeyId::from_slice(&hex_field(vector, "candidate")).unwrap();
        let term = vector["term"].as_u64().unwrap();
        let expected = VoteGrant { cluster: world.cluster(), epoch: 0, term, candidate };
        election_vote::check(&signed, expected, &identity).map_err(error_text)
    });
}

#[test]
fn suspicions_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let (author, suspect) = (&world.members[0], key_id(&world.members[1].verifying_key()));
    let suspicion = Suspicion { cluster: world.cluster(), epoch: 0, term: 7, suspect };
    let members: Vec<_> = world.members.iter().map(|key| key.verifying_key()).collect();
    let listed: Vec<String> = members.iter().map(|key| hex::encode(key.as_bytes())).collect();
    let fields = |bytes: &[u8]| json!({ "members": listed, "by": 0, "suspect": 1, "term": 7, "suspicion": hex::encode(bytes) });
    let signed = signed_by(suspicion, author);
    vectors.valid("suspicion", "A member suspects the leader of a term.", fields(signed.bytes()));
    let envelope = Envelope::decode(signed.bytes(), author);
    let own = bytes(*key_id(&author.verifying_key()).as_bytes());
    let values = vec![
        (
            "cluster-other",
            "Another cluster.",
            1,
            bytes([9; 32]),
            "vote against the leader is for cluster 0909",
        ),
        (
            "epoch-other",
            "Another view.",
            2,
            Item::Uint(1),
            "vote against the leader is for configuration epoch 1, expected 0",
        ),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("suspect-stranger", "No member is suspected.", 4, bytes([9; 32]), "the suspect has key 0909"),
        ("suspect-short", "31 bytes.", 4, bytes([9; 31]), "the suspect's key id has length 31"),
        ("suspect-itself", "Nobody suspects itself.", 4, own, "member 0 suspects itself"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    let grant = VoteGrant { cluster: world.cluster(), epoch: 0, term: 7, candidate: suspect };
    let grant = signed_by(grant, author);
    let error = "the signed object is of type \"application/vnd.fairpost.grant+cose\"";
    vectors.invalid("grant-as-suspicion", "A grant suspects nobody.", error, fields(grant.bytes()));
    let forged = Signed::sign(suspicion, key_id(&author.verifying_key()), &world.members[2]);
    let error = "the signature on this application/vnd.fairpost.suspicion+cose is not by key";
    vectors.invalid("forged", "Another member signed for the author.", error, fields(forged.bytes()));
    let stranger = ed25519_dalek::SigningKey::from_bytes(&[0x55; 32]);
    let by_stranger = signed_by(suspicion, &stranger);
    let error = "the signer has key";
    vectors.invalid("stranger", "Who signed is no member.", error, fields(by_stranger.bytes()));
    vectors.check("suspicion.json", |vector| {
        let signed = Signed::<Suspicion>::parse(&hex_field(vector, "suspicion")).map_err(error_text)?;
        let checked = leader_suspicion::check(&signed, world.cluster(), 0, &members).map_err(error_text)?;
        let number = |name: &str| vector[name].as_u64().unwrap();
        let found = (checked.by as u64, checked.suspect as u64, checked.term);
        assert_eq!(found, (number("by"), number("suspect"), number("term")));
        Ok(())
    });
}

#[test]
fn bindings_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let key = &world.members[0];
    let tls_key = KeyId::new([0x71; 32]);
    let identity = hex::encode(key.verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "identity": identity, "tls_key": tls_key.to_string(), "binding": hex::encode(bytes) });
    let signed = signed_by(TlsKeyBinding { tls_key, created: after(0) }, key);
    vectors.valid("binding", "A member's TLS key.", fields(signed.bytes()));
    let envelope = Envelope::decode(signed.bytes(), key);
    let values = vec![
        ("key-other", "Another TLS key.", 1, bytes([9; 32]), "has signed TLS key 0909"),
        ("key-short", "31 bytes.", 1, bytes([9; 31]), "the TLS key's digest has length 31"),
        ("created-late", "After the year 9999.", 2, Item::Uint(253_402_300_800), "created is 253402300800"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    vectors.misplaced_vote("vote-as-binding", "A vote binds nothing.", fields);
    vectors.check("binding.json", |vector| {
        let binding = Signed::<TlsKeyBinding>::parse(&hex_field(vector, "binding")).map_err(error_text)?;
        let identity = hex_field(vector, "identity").try_into().unwrap();
        let identity = ed25519_dalek::VerifyingKey::from_bytes(&identity).unwrap();
        let tls_key = KeyId::from_slice(&hex_field(vector, "tls_key")).unwrap();
        tls_key_binding::check(&binding, &identity, tls_key).map_err(error_text)
    });
}
