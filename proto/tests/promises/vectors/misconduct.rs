//! Test vectors for proofs of misconduct: those that prove that a server equivocated, and those that prove nothing.

use fairpost_fixtures::vectors::{VectorCluster, after, constitution, now, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, Digest, Verdict};
use fairpost_proto::log_entry::EntryHeader;
use fairpost_proto::merkle;
use fairpost_proto::misconduct::{self, Culprit, Equivocation, Misconduct, VerdictSignature, VerdictVote};
use fairpost_proto::threshold_signing::{Message, combine, deal};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::Vote;
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use super::{
    VectorFile, check_field, error_text, foreign_trust, hex_field, second_view, signed_by, trust_file,
    with_token,
};
use super::{direct_round, faults};
use crate::item::{Item, bytes};

fn verdict_vote(
    world: &VectorCluster,
    member: usize,
    leaf: Leaf,
    change: impl FnOnce(&mut Vote),
) -> VerdictVote {
    let (vote, proof) = world.vote(member, &leaf, change);
    VerdictVote { leaf, vote, proof }
}

fn log_vote(world: &VectorCluster, member: usize, change: impl FnOnce(&mut Vote)) -> Signed<Vote> {
    world.vote(member, &world.leaf(Verdict::Released), change).0
}

fn head(world: &VectorCluster, member: usize, change: impl FnOnce(&mut EntryHeader)) -> Signed<EntryHeader> {
    let (cluster, previous) = (world.cluster(), Digest::of(b"the head before"));
    let mut head = EntryHeader {
        cluster,
        epoch: 0,
        term: 2,
        sequence: 5,
        previous,
        time: now(),
        batch: Digest::of(b"a"),
    };
    change(&mut head);
    let key = &world.members[member];
    signed_by(head, key)
}

fn token_for(world: &VectorCluster, verdict: Verdict) -> VerdictSignature {
    let exchange = world.cmp2.id();
    VerdictSignature { exchange, verdict, token: world.token(verdict, exchange) }
}

fn leaves(first: VerdictVote, second: VerdictVote) -> Equivocation {
    Equivocation::Leaves(Box::new([first, second]))
}

fn roots(first: Signed<Vote>, second: Signed<Vote>) -> Equivocation {
    Equivocation::Roots(Box::new([first, second]))
}

fn tokens(first: VerdictSignature, second: VerdictSignature) -> Equivocation {
    Equivocation::Tokens(Box::new([first, second]))
}

fn entries(first: Signed<EntryHeader>, second: Signed<EntryHeader>) -> Equivocation {
    Equivocation::Entries(Box::new([first, second]))
}

/// Returns a misconduct file with two votes by one member, for Released and for `verdict`.
pub(crate) fn two_votes(verdict: Verdict) -> Vec<u8> {
    let world = vector_cluster();
    let by_1 = |verdict| verdict_vote(world, 1, world.leaf(verdict), |_| {});
    Misconduct::new(world.trust.clone(), leaves(by_1(Verdict::Released), by_1(verdict))).to_bytes()
}

/// Returns a misconduct file with two conflicting tokens for one exchange.
pub(crate) fn two_tokens() -> Vec<u8> {
    let world = vector_cluster();
    let pair = tokens(token_for(world, Verdict::Released), token_for(world, Verdict::Expired));
    Misconduct::new(world.trust.clone(), pair).to_bytes()
}

#[test]
fn servers_are_convicted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let misconduct = |pair: Equivocation| Misconduct::new(world.trust.clone(), pair).to_bytes();
    let fields = |bytes: &[u8]| json!({ "misconduct": hex::encode(bytes) });
    let (released, withdrawn) = (world.leaf(Verdict::Released), world.leaf(Verdict::Withdrawn));
    let by_1 = |leaf| verdict_vote(world, 1, leaf, |_| {});

    let server_2 = "server-2 (identity";
    let mut guilty = |name: &str, meaning: &str, culprit: &str, pair: Equivocation| {
        let fields = json!({ "misconduct": hex::encode(misconduct(pair)), "culprit": culprit });
        vectors.valid(name, meaning, fields);
    };
    guilty(
        "two-verdicts",
        "A member voted for two verdicts.",
        server_2,
        leaves(by_1(released), by_1(withdrawn)),
    );
    let later = Leaf { time: after(3601), ..released };
    guilty("two-times", "And for two times of one verdict.", server_2, leaves(by_1(released), by_1(later)));
    let other = Leaf { evidence: Some(Digest::of(b"another receipt")), ..released };
    guilty(
        "two-receipts",
        "And for two receipts at one time.",
        server_2,
        leaves(by_1(released), by_1(other)),
    );
    let elsewhere = verdict_vote(world, 1, withdrawn, |vote| (vote.sequence, vote.log_size) = (6, 10));
    guilty("two-entries", "In two entries.", server_2, leaves(by_1(released), elsewhere));
    let other = |vote: &mut Vote| vote.log_root = Digest::of(b"another log");
    let pair = roots(log_vote(world, 1, |_| {}), log_vote(world, 1, other));
    guilty("two-roots", "A member signed two roots for one size of the log.", server_2, pair);
    let pair = entries(head(world, 1, |_| {}), head(world, 1, |head| head.batch = Digest::of(b"b")));
    guilty("two-heads", "A leader stamped two entries for one place.", server_2, pair);
    let pair = tokens(token_for(world, Verdict::Released), token_for(world, Verdict::Expired));
    guilty("two-tokens", "The cluster signed two verdicts.", "at least 2 members", pair);

    let mut innocent = |name: &str, meaning: &str, error: &str, pair: Equivocation| {
        vectors.invalid(name, meaning, error, fields(&misconduct(pair)));
    };
    let by_2 = |leaf| verdict_vote(world, 2, leaf, |_| {});
    let pair = leaves(by_1(released), by_2(withdrawn));
    innocent(
        "two-members",
        "Two members may differ.",
        "must be from the same member, but have different signers",
        pair,
    );
    let next = Leaf { round: VotingRound::new(2).unwrap(), ..withdrawn };
    let pair = leaves(by_1(released), by_1(next));
    innocent("other-round", "Another round.", "round 1, the other about exchange", pair);
    let pair = leaves(by_1(released), by_1(Leaf { exchange: world.cmp1.id(), ..withdrawn }));
    innocent("other-exchange", "Another exchange.", "one is about exchange", pair);
    let again = verdict_vote(world, 1, released, |vote| vote.number = 4);
    let pair = leaves(by_1(released), again);
    innocent("same-leaf", "Twice for one leaf.", "both state the same value, Released at", pair);
    innocent(
        "same-vote",
        "One vote, twice.",
        "both state the same value, Released at",
        leaves(by_1(released), by_1(released)),
    );
    let borrowed = VerdictVote { leaf: withdrawn, ..by_1(released) };
    innocent(
        "foreign-proof",
        "The vote is for another leaf.",
        "signed vote is not for the mail outcome",
        leaves(by_1(released), borrowed),
    );
    let pair = roots(
        log_vote(world, 1, |_| {}),
        log_vote(world, 1, |vote| {
            (vote.log_size, vote.log_root) = (10, Digest::of(b"another log"));
        }),
    );
    innocent(
        "longer-log",
        "The log has grown.",
        "the evidence log of size 9, the other about the evidence log of size 10",
        pair,
    );
    let pair = roots(log_vote(world, 1, |_| {}), log_vote(world, 1, |vote| vote.number = 4));
    innocent("same-root", "The same root again.", "both state the same value, root", pair);
    let pair = entries(head(world, 1, |_| {}), head(world, 1, |head| head.sequence = 6));
    innocent("next-entry", "The next entry.", "one is about entry", pair);
    let pair = entries(head(world, 1, |_| {}), head(world, 1, |head| head.term = 3));
    innocent("next-term", "The same place in another term.", "one is about entry 5 of term", pair);
    let pair = tokens(token_for(world, Verdict::Released), token_for(world, Verdict::Released));
    innocent("same-token", "One token, twice.", "both state the same value, Released", pair);
    let exchange = world.cmp1.id();
    let other = VerdictSignature {
        exchange,
        verdict: Verdict::Expired,
        token: world.token(Verdict::Expired, exchange),
    };
    let pair = tokens(token_for(world, Verdict::Released), other);
    innocent("other-exchanges-token", "Two exchanges.", "one is about exchange", pair);
    let pair = tokens(
        token_for(world, Verdict::Released),
        VerdictSignature { verdict: Verdict::Expired, ..token_for(world, Verdict::Released) },
    );
    innocent(
        "token-relabelled",
        "A token of another verdict.",
        "misconduct: the cluster's threshold signature is invalid: the token (threshold signature) on",
        pair,
    );
    let pair = roots(
        log_vote(world, 1, |_| {}),
        log_vote(world, 1, |vote| {
            (vote.cluster, vote.log_root) = (ClusterId::new([9; 32]), Digest::of(b"another log"));
        }),
    );
    innocent("other-cluster", "A vote in another cluster.", "it is about cluster 0909", pair);
    let pair = roots(
        log_vote(world, 1, |_| {}),
        log_vote(world, 1, |vote| {
            (vote.epoch, vote.log_root) = (1, Digest::of(b"another log"));
        }),
    );
    innocent(
        "unknown-epoch",
        "A vote of a view that is not here.",
        "a signed message is from cluster configuration number 1, but the proof contains configurations only up to \
         number 0",
        pair,
    );
    let stranger = signing_key(0x77);
    let forged = |key: &ed25519_dalek::SigningKey, signer| {
        let vote = *log_vote(world, 1, |vote| vote.log_root = Digest::of(b"another log")).payload();
        roots(log_vote(world, 1, |_| {}), Signed::sign(vote, signer, key))
    };
    let pair = forged(&stranger, key_id(&stranger.verifying_key()));
    innocent("stranger", "A vote by nobody.", "which is not a member in epoch 0", pair);
    let pair = forged(&stranger, key_id(&world.members[1].verifying_key()));
    innocent(
        "forged",
        "A vote that the member did not sign.",
        "the signature on this application/vnd.fairpost.vote+cose is not by key",
        pair,
    );

    let forgery = Signed::sign(
        *log_vote(world, 1, |_| {}).payload(),
        key_id(&world.members[1].verifying_key()),
        &stranger,
    );
    let pair = roots(forgery, log_vote(world, 1, |vote| vote.log_root = Digest::of(b"another log")));
    innocent(
        "forged-other",
        "The member signed the other of the two alone.",
        "the signature on this application/vnd.fairpost.vote+cose is not by key",
        pair,
    );

    // Add a second view, in which the first member has another key.
    let (view, token) = with_token(second_view());
    let trust = trust_file(&[(view.bytes().to_vec(), token.to_bytes().to_vec())]);
    let trust = Trust::parse(&trust.encode()).unwrap();
    let later = |pair: Equivocation| fields(&Misconduct::new(trust.clone(), pair).to_bytes());
    let in_epoch_1 = |member| {
        let other = |vote: &mut Vote| (vote.epoch, vote.log_root) = (1, Digest::of(b"another log"));
        roots(log_vote(world, member, |_| {}), log_vote(world, member, other))
    };
    let error = "one is about the evidence log of size 9 in epoch";
    vectors.invalid(
        "two-epochs",
        "Two roots for one size, signed in two epochs.",
        error,
        later(in_epoch_1(1)),
    );
    let error = "which is not a member in epoch 1";
    vectors.invalid("old-key", "In the second epoch this key was no member's.", error, later(in_epoch_1(0)));
    let pair = entries(
        head(world, 1, |_| {}),
        head(world, 1, |head| (head.epoch, head.batch) = (1, Digest::of(b"b"))),
    );
    let error = "one is about entry 5 of term 2 in epoch";
    vectors.invalid("other-epoch", "The same place in another epoch.", error, later(pair));

    let foreign = Misconduct::new(foreign_trust(world), leaves(by_1(released), by_1(withdrawn))).to_bytes();
    vectors.invalid(
        "foreign-trust",
        "The file is about another cluster.",
        "but the trust file is for",
        fields(&foreign),
    );
    let foreign = foreign_trust(world);
    let elsewhere = |root: &[u8]| {
        log_vote(world, 1, |vote| (vote.cluster, vote.log_root) = (foreign.cluster(), Digest::of(root)))
    };
    let foreign =
        Misconduct::new(foreign.clone(), roots(elsewhere(b"log"), elsewhere(b"another log"))).to_bytes();
    vectors.invalid(
        "foreign",
        "It would convict, in another cluster.",
        "but the trust file is for",
        fields(&foreign),
    );
    let good = misconduct(leaves(by_1(released), by_1(withdrawn)));
    let item = Item::decode(&good);
    vectors.faults("", faults::tagged(&item), fields);
    let swapped = item.changed(|to| {
        let (first, second) = (to.at(3).clone(), to.at(4).clone());
        (*to.at(3), *to.at(4)) = (second, first);
    });
    let values = vec![
        ("kind-0", "No such kind.", 2, Item::Uint(0), "the kind of misconduct is 0, expected 1 to 4"),
        ("kind-5", "No such kind.", 2, Item::Uint(5), "the kind of misconduct is 5"),
        (
            "kind-of-roots",
            "Leaves, said to be roots.",
            2,
            Item::Uint(2),
            "a tag expected at 0, found an array",
        ),
        ("first-empty", "No statement.", 3, bytes([]), "the bytes end at 0"),
        ("trust-empty", "No trust.", 1, bytes([]), "the bytes end at 0"),
    ];
    vectors.faults("", faults::values(&item, values), fields);
    let error = "the two signed messages are not sorted in ascending byte order";
    vectors.invalid("swapped", "The statements in the wrong order.", error, fields(&swapped.encode()));

    direct_votes(world, &mut vectors);

    vectors.check("misconduct.json", |vector| {
        let bytes = hex_field(vector, "misconduct");
        let misconduct = Misconduct::parse(&bytes).map_err(error_text)?;
        assert!(Misconduct::is(&bytes));
        assert_eq!(misconduct.to_bytes(), bytes);
        let conviction = misconduct::verify(&misconduct, &world.trust).map_err(error_text)?;
        let culprit = conviction.culprit.to_string();
        let named = vector["culprit"].as_str().unwrap_or_default();
        check_field(vector, "culprit", if culprit.starts_with(named) { named } else { &culprit })
    });
}

/// A member may vote for another verdict in each round, and its direct votes contradict no log that it has signed.
fn direct_votes(world: &VectorCluster, vectors: &mut VectorFile) {
    let fields =
        |pair| json!({ "misconduct": hex::encode(Misconduct::new(world.trust.clone(), pair).to_bytes()) });
    let direct = |verdict, skipped_rounds, number| {
        direct_round::vote(world, 1, direct_round::leaf(verdict, skipped_rounds), number)
    };
    let released = direct(Verdict::Released, 7, 4);

    let mut guilty = fields(leaves(released.clone(), direct(Verdict::Withdrawn, 7, 5)));
    guilty["culprit"] = "server-2 (identity".into();
    vectors.valid("direct-two-verdicts", "A member voted for two verdicts in one direct round.", guilty);

    let later = direct(Verdict::Withdrawn, 9, 5);
    let in_log = verdict_vote(world, 1, world.leaf(Verdict::Withdrawn), |_| {});
    let in_empty_log = log_vote(world, 1, |vote| {
        (vote.sequence, vote.log_size, vote.log_root) = (1, 0, merkle::empty_root())
    });
    let (other_round, same_root) = ("one is about exchange", "both state the same value, root");
    for (name, meaning, error, pair) in [
        (
            "direct-other-round",
            "Two verdicts in two direct rounds.",
            other_round,
            leaves(released.clone(), later.clone()),
        ),
        (
            "direct-same-root",
            "All direct votes name the empty log.",
            same_root,
            roots(released.vote.clone(), later.vote),
        ),
        (
            "direct-and-log-round",
            "A direct round and a round in the log.",
            other_round,
            leaves(released.clone(), in_log.clone()),
        ),
        (
            "direct-and-longer-log",
            "A direct vote after a vote for a longer log.",
            "the evidence log of size 0",
            roots(released.vote.clone(), in_log.vote),
        ),
        (
            "direct-and-empty-log",
            "A direct vote and a vote for an entry that left the log empty.",
            same_root,
            roots(released.vote, in_empty_log),
        ),
    ] {
        vectors.invalid(name, meaning, error, fields(pair));
    }
}

#[test]
fn votes_conflict_only_within_an_epoch() {
    let world = vector_cluster();
    let (view, token) = with_token(second_view());
    let trust = trust_file(&[(view.bytes().to_vec(), token.to_bytes().to_vec())]);
    let trust = Trust::parse(&trust.encode()).unwrap();
    let vote_in = |epoch: u32, verdict: Verdict| {
        let root = Digest::of(verdict.to_string().as_bytes());
        verdict_vote(world, 1, world.leaf(verdict), |vote| (vote.epoch, vote.log_root) = (epoch, root))
    };
    for (first_epoch, second_epoch) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let first = vote_in(first_epoch, Verdict::Released);
        let second = vote_in(second_epoch, Verdict::Withdrawn);
        for pair in [roots(first.vote.clone(), second.vote.clone()), leaves(first, second)] {
            let outcome = misconduct::verify(&Misconduct::new(trust.clone(), pair), &trust);
            if first_epoch == second_epoch {
                outcome.unwrap();
            } else {
                assert!(matches!(outcome, Err(misconduct::Error::Subjects { .. })), "{outcome:?}");
            }
        }
    }
}

#[test]
fn two_tokens_convict_as_many_as_two_quorums_share() {
    // Of five members four make a quorum, and two quorums share three.
    let world = vector_cluster();
    let (commitment, shares) = deal(4, 5, &mut ChaCha20Rng::seed_from_u64(5)).unwrap();
    let members: Vec<_> = (0x51..0x56).map(signing_key).collect();
    let genesis = View::genesis("five", constitution(&members, &commitment, &world.ca)).unwrap();
    let token = |message: &Message| {
        let sign = |index: u16| (index, shares[usize::from(index)].sign(message));
        combine(4, &(0..4).map(sign).collect::<Vec<_>>()).unwrap()
    };
    let trust = Trust::new(genesis.clone(), token(&genesis.message())).unwrap();
    let (cluster, exchange) = (genesis.cluster(), world.cmp2.id());
    let token_for = |verdict| {
        let token = token(&Message::Verdict { cluster, verdict, exchange });
        VerdictSignature { exchange, verdict, token }
    };
    let pair = tokens(token_for(Verdict::Released), token_for(Verdict::Expired));
    let conviction = misconduct::verify(&Misconduct::new(trust.clone(), pair), &trust).unwrap();
    assert_eq!(conviction.culprit, Culprit::Members { at_least: 3 });
}

#[test]
fn a_proof_of_misconduct_that_is_too_large_is_not_read() {
    let max_bytes = misconduct::MAX_BYTES;
    let error = Misconduct::parse(&vec![0xa5; max_bytes + 1]).unwrap_err();
    assert!(matches!(error, misconduct::Error::TooLarge { found } if found == max_bytes + 1), "{error}");
    assert!(matches!(Misconduct::parse(&vec![0xa5; max_bytes]), Err(misconduct::Error::Cbor(_))));
}
