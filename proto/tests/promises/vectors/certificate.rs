//! Test vectors for leaves and their quorum certificates.

use fairpost_fixtures::vectors::{VectorCluster, after, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, Digest, Timestamp, Verdict};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::{VectorFile, check_field, error_text, hex_field, signed_by};
use crate::item::{Item, bytes, text};

#[test]
fn leaves_are_accepted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let mut valid = |name: &str, meaning: &str, leaf: &Leaf| {
        let fields = json!({ "leaf": hex::encode(leaf.to_bytes()), "hash": leaf.hash().to_string() });
        vectors.valid(name, meaning, fields);
    };
    for (verdict, name) in Verdict::ALL.into_iter().zip(["released", "withdrawn", "refused", "expired"]) {
        valid(name, "Such a verdict, in the first round.", &world.leaf(verdict));
    }
    let leaf = world.leaf(Verdict::Released);
    let last = Leaf { round: VotingRound::new(u32::MAX).unwrap(), time: Timestamp::MAX, ..leaf };
    valid("greatest", "The last round, in the last millisecond.", &last);

    let fields = |bytes: &[u8]| json!({ "leaf": hex::encode(bytes) });
    let item = Item::decode(&leaf.to_bytes());
    let expired = Item::decode(&world.leaf(Verdict::Expired).to_bytes());
    vectors.faults("", faults::encoding(&item), fields);
    let values = vec![
        ("kind-0", "No such kind.", 0, Item::Uint(0), "the leaf's kind is 0, expected 1 (verdict)"),
        ("kind-2", "A submission: reserved.", 0, Item::Uint(2), "the leaf's kind is 2, expected 1 (verdict)"),
        ("exchange-short", "31 bytes.", 1, bytes([1; 31]), "the exchange id has length 31"),
        ("round-0", "Rounds count from 1.", 2, Item::Uint(0), "the round is 0, expected 1 to 4294967295"),
        ("round-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the round is 4294967296"),
        ("verdict-0", "No such verdict.", 3, Item::Uint(0), "the verdict is 0, expected 1 to 4"),
        ("verdict-5", "No such verdict.", 3, Item::Uint(5), "the verdict is 5, expected 1 to 4"),
        ("verdict-257", "1, if one looks at one byte only.", 3, Item::Uint(257), "the verdict is 257"),
        ("verdict-text", "A verdict by name.", 3, text("Released"), "an unsigned integer expected"),
        (
            "time-year-10000",
            "One millisecond too late.",
            4,
            Item::Uint(253_402_300_800_000),
            "the leaf's time is",
        ),
        ("nro-null", "No NRO.", 5, Item::Null, "a byte string expected"),
        ("nro-long", "33 bytes.", 5, bytes([1; 33]), "the NRO's digest has length 33"),
        ("evidence-short", "31 bytes.", 6, bytes([1; 31]), "the evidence's digest has length 31"),
        (
            "evidence-missing",
            "Released without a receipt.",
            6,
            Item::Null,
            "Released with None, expected none for Expired",
        ),
        ("expired-as-refused", "Expired with evidence.", 3, Item::Uint(4), "Expired with Some(Digest("),
    ];
    vectors.faults("", faults::values(&item, values), fields);
    let values = vec![
        ("expired-with-evidence", "Expired has none.", 6, bytes([1; 32]), "Expired with Some(Digest("),
        ("refused-without", "Refused has some.", 3, Item::Uint(3), "Refused with None"),
        ("withdrawn-without", "Withdrawn has some.", 3, Item::Uint(2), "Withdrawn with None"),
    ];
    vectors.faults("", faults::values(&expired, values), fields);
    vectors.check("leaf.json", |vector| {
        let bytes = hex_field(vector, "leaf");
        let leaf = Leaf::parse(&bytes).map_err(error_text)?;
        assert_eq!(leaf.to_bytes(), bytes);
        check_field(vector, "hash", leaf.hash())
    });
}

/// The members' indices in the order of a certificate's votes: by key ID.
fn by_key_id(world: &VectorCluster) -> Vec<usize> {
    let mut members: Vec<usize> = (0..4).collect();
    members.sort_by_key(|member| key_id(&world.members[*member].verifying_key()));
    members
}

#[test]
fn certificates_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let leaf = world.leaf(Verdict::Released);
    let good = world.certificate(leaf, &[0, 1, 2]);
    let fields = |bytes: &[u8]| json!({ "view": "four", "certificate": hex::encode(bytes) });
    vectors.valid("three-votes", "A quorum of four.", fields(&good.to_bytes()));
    vectors.valid("four-votes", "All of four.", fields(&world.certificate(leaf, &[0, 1, 2, 3]).to_bytes()));
    let expired = world.certificate(world.leaf(Verdict::Expired), &[1, 2, 3]);
    vectors.valid("expired", "Another verdict, another quorum.", fields(&expired.to_bytes()));

    let item = Item::decode(&good.to_bytes());
    vectors.faults("", faults::encoding(&item), fields);
    vectors.faults("", leaf_swaps(world, &item), fields);
    vectors.faults("", changed_lists(world, &item), fields);
    vectors.faults("vote-", changed_votes(world, &item), fields);
    vectors.faults("proof-", changed_proofs(&item), fields);
    vectors.check("certificate.json", |vector| {
        let bytes = hex_field(vector, "certificate");
        let certificate = QuorumCertificate::parse(&bytes).map_err(error_text)?;
        assert_eq!(certificate.to_bytes(), bytes);
        certificate.check(&world.genesis).map_err(error_text)
    });
}

fn leaf_swaps(world: &VectorCluster, certificate: &Item) -> Vec<Fault> {
    let leaf = world.leaf(Verdict::Released);
    let swap = |name, meaning, leaf: Leaf| {
        let changed = certificate.with(0, bytes(leaf.to_bytes()));
        fault(
            name,
            meaning,
            "vote 0 of the quorum certificate is not a vote for this outcome of the mail: the Merkle proof \
             yields the root",
            changed.encode(),
        )
    };
    vec![
        swap("leaf-refused", "Votes for another verdict.", Leaf { verdict: Verdict::Refused, ..leaf }),
        swap("leaf-later", "Votes for another time.", Leaf { time: after(3601), ..leaf }),
        swap("leaf-round-2", "Votes of another round.", Leaf { round: VotingRound::new(2).unwrap(), ..leaf }),
        swap("leaf-exchange", "Votes on another exchange.", Leaf { exchange: world.cmp1.id(), ..leaf }),
        fault(
            "leaf-verdict-5",
            "No leaf.",
            "certificate: the verdict is 5",
            certificate
                .changed(|to| {
                    let leaf = Item::decode(to.at(0).content()).with(3, Item::Uint(5));
                    *to.at(0) = bytes(leaf.encode());
                })
                .encode(),
        ),
    ]
}

fn changed_lists(world: &VectorCluster, certificate: &Item) -> Vec<Fault> {
    let list = |name: &str, meaning: &str, error: &str, change: &dyn Fn(&mut Vec<Item>)| {
        fault(name, meaning, error, certificate.changed(|to| change(to.at(1).items())).encode())
    };
    let leaf = world.leaf(Verdict::Released);
    let only = |members: &[usize]| world.certificate(leaf, members).to_bytes();
    vec![
        list("no-votes", "Nobody voted.", "the votes has length 0, expected one or more", &Vec::clear),
        fault("two-votes", "One too few.", "2 votes, but a quorum certificate requires 3", only(&[0, 3])),
        list("votes-unordered", "Votes out of order.", "vote 1 is by", &|votes| votes.swap(0, 1)),
        list("duplicated", "One member's vote twice.", "which follows key", &|votes| {
            votes[2] = votes[1].clone();
        }),
        list("65-votes", "More votes than a cluster has servers.", "the votes has length 65", &|votes| {
            *votes = vec![votes[0].clone(); 65];
        }),
        list("vote-null", "Null for a vote.", "a byte string expected", &|votes| votes[1] = Item::Null),
    ]
}

/// Certificates whose first vote is changed and signed again.
fn changed_votes(world: &VectorCluster, certificate: &Item) -> Vec<Fault> {
    let leaf = world.leaf(Verdict::Released);
    let order: Vec<usize> = by_key_id(world).into_iter().filter(|member| *member < 3).collect();
    let with_changed_vote = |change: &dyn Fn(&mut Vote)| {
        let vote = |member: &usize| {
            world.vote(*member, &leaf, |vote| {
                if *member == order[0] {
                    change(vote)
                }
            })
        };
        QuorumCertificate::new(leaf, order.iter().map(vote).collect()).to_bytes()
    };
    let ballot = |to: Digest| move |vote: &mut Vote| vote.ballot = to;
    let mut defects = vec![
        fault(
            "cluster",
            "For another cluster.",
            "vote 0 is for cluster 0909",
            with_changed_vote(&|vote| vote.cluster = ClusterId::new([9; 32])),
        ),
        fault(
            "epoch",
            "Given in another epoch.",
            "vote 0 was cast in epoch 1, expected 0",
            with_changed_vote(&|vote| vote.epoch = 1),
        ),
        fault(
            "ballot",
            "Its ballot does not hold the leaf.",
            "vote 0 of the quorum certificate is not a vote for this outcome of the mail: the Merkle proof \
             yields the root",
            with_changed_vote(&ballot(Digest::of(b"other"))),
        ),
        fault(
            "log-only",
            "The leaf stands in the log, whose root was signed, but not in the ballot: an abstention.",
            "vote 0 of the quorum certificate is not a vote for this outcome of the mail: the Merkle proof \
             yields the root",
            with_changed_vote(&|vote| {
                (vote.log_root, vote.ballot) = (vote.ballot, Digest::of(b"ballot without the leaf"))
            }),
        ),
    ];
    // By a non-member.
    let stranger = signing_key(0x3f);
    let mut votes: Vec<_> = (0..2).map(|member| world.vote(member, &leaf, |_| {})).collect();
    let (vote, proof) = world.vote(2, &leaf, |_| {});
    let by_stranger = signed_by(*vote.payload(), &stranger);
    votes.push((by_stranger, proof.clone()));
    let error = "which is not a member in epoch 0";
    defects.push(fault(
        "stranger",
        "By nobody in the view.",
        error,
        QuorumCertificate::new(leaf, votes).to_bytes(),
    ));

    // In a member's name, by another key.
    let member_id = key_id(&world.members[order[0]].verifying_key());
    let forged = Signed::sign(*vote.payload(), member_id, &stranger);
    let mut votes: Vec<_> = order[1..].iter().map(|member| world.vote(*member, &leaf, |_| {})).collect();
    votes.push((forged, proof));
    let error = "vote 0: the signature on this application/vnd.fairpost.vote+cose is not by key";
    defects.push(fault(
        "forged",
        "In a member's name, by another key.",
        error,
        QuorumCertificate::new(leaf, votes).to_bytes(),
    ));

    // Malformed ones.
    let first = certificate.clone().at(1).items()[0].content().to_vec();
    let envelope = Envelope::decode(&first, &world.members[order[0]]);
    let Item::Tag(18, mut object) = Item::decode(&first) else { panic!("no COSE_Sign1") };
    let unprotected = object.items()[1].clone();
    let with_vote = |vote: Vec<u8>| certificate.changed(|to| to.at(1).items()[0] = bytes(vote)).encode();
    let with_proof = |vote: &[u8]| {
        let Item::Tag(18, mut object) = Item::decode(vote) else { panic!("no COSE_Sign1") };
        object.items()[1] = unprotected.clone();
        Item::Tag(18, object).encode()
    };
    let error = "vote 0: malformed: the unprotected header has length 0, expected 1 key";
    defects.push(fault("without-proof", "Without a proof of its ballot.", error, with_vote(envelope.sign())));
    let mut payloads = faults::tagged(&envelope.payload);
    payloads.extend(faults::values(
        &envelope.payload,
        vec![
            ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
            ("root-short", "31 bytes.", 5, bytes([1; 31]), "the log's root has length 31"),
            ("ballot-short", "31 bytes.", 6, bytes([1; 31]), "the ballot's root has length 31"),
        ],
    ));
    for mut fault in payloads {
        fault.name = format!("payload-{}", fault.name);
        fault.bytes = with_vote(with_proof(&envelope.sign_payload(&fault.bytes)));
        defects.push(fault);
    }
    for (name, meaning, key, value, error) in [
        ("algorithm", "Another algorithm.", 1, Item::Negative(7), "vote 0: signature algorithm -8"),
        (
            "typ",
            "An entry's typ.",
            16,
            text("application/vnd.fairpost.entry+cose"),
            "vote 0: the signed object is of type",
        ),
        ("kid-short", "31 bytes.", 4, bytes([1; 31]), "vote 0: malformed: kid has length 31"),
    ] {
        let protected = envelope.protected.with(key, value).encode();
        defects.push(fault(
            name,
            meaning,
            error,
            with_vote(with_proof(&envelope.sign_protected(&protected))),
        ));
    }
    defects
}

/// Certificates with a corrupted inclusion proof in the first vote's unprotected header.
fn changed_proofs(certificate: &Item) -> Vec<Fault> {
    let with_header = |change: &dyn Fn(&mut Item)| {
        certificate
            .changed(|to| {
                let vote = &mut to.at(1).items()[0];
                let Item::Tag(18, mut object) = Item::decode(vote.content()) else { panic!("no COSE_Sign1") };
                change(&mut object.items()[1]);
                *vote = bytes(Item::Tag(18, object).encode());
            })
            .encode()
    };
    let proofs = |header: &mut Item, change: &dyn Fn(&mut Vec<Item>)| {
        let inner = &mut header.at(396).entries()[0].1;
        change(inner.items());
    };
    let proof = |change: &dyn Fn(&mut Vec<Item>)| {
        with_header(&|header| {
            proofs(header, &|list| {
                let mut proof = Item::decode(list[0].content());
                change(proof.items());
                list[0] = bytes(proof.encode());
            });
        })
    };
    vec![
        fault(
            "two",
            "Two proofs.",
            "the inclusion proofs has length 2, expected 1",
            with_header(&|header| {
                proofs(header, &|list| list.push(list[0].clone()));
            }),
        ),
        fault(
            "kind",
            "A consistency proof's label.",
            "key -1 expected",
            with_header(&|header| {
                header.at(396).entries()[0].0 = Item::Negative(1);
            }),
        ),
        fault(
            "label",
            "Another label.",
            "key 396 expected",
            with_header(&|header| {
                header.entries()[0].0 = Item::Uint(395);
            }),
        ),
        fault(
            "extra",
            "A second header.",
            "the map has length 1, expected fewer keys",
            with_header(&|header| {
                header.entries().push((Item::Uint(1000), Item::Null));
            }),
        ),
        fault(
            "index",
            "Another place in the ballot.",
            "vote 0 of the quorum certificate is not a vote for this outcome of the mail: the Merkle proof \
             yields the root",
            proof(&|proof| {
                proof[1] = Item::Uint(0);
            }),
        ),
        fault(
            "index-beyond",
            "No place in the ballot.",
            "there is no leaf 2 in a Merkle tree of 2 leaves",
            proof(&|proof| {
                proof[1] = Item::Uint(2);
            }),
        ),
        fault(
            "size-large",
            "A tree of 2^64 - 1 leaves.",
            "a Merkle tree of 18446744073709551615 leaves is too large",
            proof(&|proof| {
                proof[0] = Item::Uint(u64::MAX);
            }),
        ),
        fault(
            "path-empty",
            "No path.",
            "the Merkle proof has 0 hashes, expected 1",
            proof(&|proof| {
                proof[2].items().clear();
            }),
        ),
        fault(
            "path-long",
            "A hash too many.",
            "the Merkle proof has 2 hashes, expected 1",
            proof(&|proof| {
                proof[2].items().push(bytes([1; 32]));
            }),
        ),
        fault(
            "path-64",
            "More hashes than any tree has levels.",
            "the inclusion path has length 64",
            proof(&|proof| {
                *proof[2].items() = vec![bytes([1; 32]); 64];
            }),
        ),
        fault(
            "node-short",
            "31 bytes.",
            "a node has length 31",
            proof(&|proof| {
                proof[2].items()[0] = bytes([1; 31]);
            }),
        ),
        fault(
            "two-parts",
            "Without a path.",
            "the inclusion proof has length 2, expected 3",
            proof(&|proof| {
                proof.pop();
            }),
        ),
    ]
}
