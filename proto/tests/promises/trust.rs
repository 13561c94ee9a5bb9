//! Tests that a trust file is accepted only if its genesis and later views form a valid chain.

use fairpost_fixtures::vectors::{foreign_deal, token_of, vector_cluster};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Digest, Span};
use fairpost_proto::threshold_signing::{self, Message};
use fairpost_proto::trust::{Error, Trust};

use crate::vectors::{foreign_trust, second_view, successor, trust_file, with_token};

fn extend_genesis(view: View) -> Result<(), Error> {
    let mut trust = vector_cluster().trust.clone();
    let (view, token) = with_token(view);
    trust.extend(view, token)
}

#[test]
fn views_follow_one_another() {
    let (world, mut trust) = (vector_cluster(), vector_cluster().trust.clone());
    let second = second_view();
    let third = successor(&second, |_| {});
    for view in [&second, &third] {
        let (view, token) = with_token(view.clone());
        trust.extend(view, token).unwrap();
    }
    assert_eq!((trust.cluster(), trust.public_key()), (world.cluster(), world.genesis.public_key()));
    assert_eq!(trust.view().epoch(), 2);
    for (epoch, view) in [&world.genesis, &second, &third].into_iter().enumerate() {
        assert_eq!(trust.view_of(epoch as u32).unwrap().bytes(), view.bytes());
    }
    assert!(trust.view_of(3).is_none());
    let parsed = Trust::parse(&trust.to_bytes()).unwrap();
    assert_eq!(parsed.to_bytes(), trust.to_bytes());
    assert_eq!(parsed.view().bytes(), third.bytes());
}

#[test]
fn only_the_same_branch_continues_a_trust() {
    let followed_by = |trust: &Trust, skew| {
        let view = successor(trust.view(), |draft| draft.parameters.skew = Span::from_seconds(skew));
        let ((view, token), mut next) = (with_token(view), trust.clone());
        next.extend(view, token).unwrap();
        next
    };
    let (genesis, foreign) = (&vector_cluster().trust, &foreign_trust(vector_cluster()));
    let (recovered, abandoned) = (&followed_by(genesis, 7), &followed_by(genesis, 8));
    let all =
        [genesis, recovered, &followed_by(recovered, 7), abandoned, &followed_by(abandoned, 8), foreign];
    assert_eq!(all.map(|it| it.continues(genesis)), [true, true, true, true, true, false]);
    assert_eq!(all.map(|it| it.continues(recovered)), [false, true, true, false, false, false]);
    assert_eq!(all.map(|it| it.conflicts_with(recovered)), [false, false, false, true, true, false]);
}

#[test]
fn known_views_change_no_result() {
    let (genesis, second) = (&vector_cluster().trust, second_view());
    let fork = successor(&vector_cluster().genesis, |draft| draft.parameters.skew = Span::from_seconds(7));
    let trust_of = |views: &[&View]| {
        let mut trust = genesis.clone();
        for (view, token) in views.iter().map(|view| with_token((*view).clone())) {
            trust.extend(view, token).unwrap();
        }
        trust
    };
    let third = successor(&second, |_| {});
    let (longest, forked) = (trust_of(&[&second, &third]), trust_of(&[&fork]));
    let replaced = |old: &[u8], new: &[u8]| {
        let mut bytes = longest.to_bytes();
        let at = bytes.windows(old.len()).position(|window| window == old).unwrap();
        bytes.splice(at..at + old.len(), new.iter().copied());
        bytes
    };
    let token = |view: &View| with_token(view.clone()).1.to_bytes();
    let valid = [genesis, &longest, &forked, &foreign_trust(vector_cluster())].map(Trust::to_bytes);
    let spliced =
        trust_file(&[&fork, &third].map(|view| (view.bytes().to_vec(), token(view).to_vec()))).encode();
    assert!(matches!(Trust::parse(&spliced), Err(Error::Predecessor { epoch: 2, .. })));
    let invalid = [
        replaced(&token(&vector_cluster().genesis), &token(&second)),
        replaced(&token(&second), &token(&third)),
        replaced(&token(&third), &token(&second)),
        spliced,
    ];
    let reread = Trust::parse_after(&longest.to_bytes(), &longest).unwrap();
    assert!(std::ptr::eq(reread.view().share_keys(), longest.view().share_keys()), "a known view is reused");
    let updated = Trust::parse_update(&longest.to_bytes(), &trust_of(&[&second])).unwrap();
    assert_eq!(updated.to_bytes(), longest.to_bytes());
    let foreign = Trust::parse_update(&longest.to_bytes(), &foreign_trust(vector_cluster())).unwrap();
    assert_eq!(foreign.view().epoch(), 0, "the views of another cluster are not read");
    let flatten = |parsed: Result<Trust, Error>| parsed.map(|it| it.to_bytes()).map_err(|it| it.to_string());
    for known in [genesis, &trust_of(&[&second]), &longest, &forked] {
        for bytes in &valid {
            assert_eq!(flatten(Trust::parse_after(bytes, known)).as_ref(), Ok(bytes));
        }
        for bytes in &invalid {
            assert_eq!(
                flatten(Trust::parse_after(bytes, known)),
                Err(flatten(Trust::parse(bytes)).unwrap_err())
            );
        }
    }
}

#[test]
fn a_token_verifies_for_its_own_view_only() {
    let world = vector_cluster();
    let second = second_view();
    let assert_wrong_token = |error: Error, epoch| {
        assert!(
            matches!(error, Error::Token { epoch: found, source: threshold_signing::Error::WrongToken { .. } } if found == epoch),
            "{error}"
        );
    };
    let digest = second.digest();
    let (_, foreign) = foreign_deal();
    for token in [
        world.trust.clone().view().message(),
        Message::Genesis { digest },
        Message::View { cluster: world.cluster(), digest: Digest::of(b"other") },
        Message::View { cluster: fairpost_proto::ids::ClusterId::new([9; 32]), digest },
    ]
    .map(|message| token_of(&world.shares, &message))
    .into_iter()
    .chain([token_of(&foreign, &second.message())])
    {
        assert_wrong_token(world.trust.clone().extend(second.clone(), token).unwrap_err(), 1);
    }
    for token in [token_of(&foreign, &world.genesis.message()), token_of(&world.shares, &second.message())] {
        assert_wrong_token(Trust::new(world.genesis.clone(), token).unwrap_err(), 0);
    }
}

#[test]
fn no_epoch_is_left_out_or_repeated() {
    let second = second_view();
    let error = extend_genesis(successor(&second, |_| {})).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 1, found: 2 }), "{error}");
    let mut trust = vector_cluster().trust.clone();
    let (view, token) = with_token(second);
    trust.extend(view.clone(), token).unwrap();
    let error = trust.extend(view.clone(), token).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 2, found: 1 }), "{error}");
    // A failed extension changes nothing.
    assert_eq!(trust.view().epoch(), 1);
    // A later view is no genesis, even with a valid token.
    let error = Trust::new(view, token).unwrap_err();
    assert!(matches!(error, Error::Epoch { expected: 0, found: 1 }), "{error}");
}

#[test]
fn a_view_names_the_one_before_it() {
    let second = second_view();
    let other = successor(&vector_cluster().genesis, |body| body.auditors.clear());
    let mut trust = vector_cluster().trust.clone();
    let (view, token) = with_token(second.clone());
    trust.extend(view, token).unwrap();
    let (view, token) = with_token(successor(&other, |_| {}));
    let error = trust.extend(view, token).unwrap_err();
    assert!(
        matches!(error, Error::Predecessor { epoch: 2, expected, found } if (expected, found) == (second.digest(), Some(other.digest()))),
        "{error}"
    );
}

#[test]
fn the_public_key_never_changes() {
    let world = vector_cluster();
    let (commitment, shares) = foreign_deal();
    let rekeyed = successor(&world.genesis, |body| body.commitment = commitment.clone());
    let key = commitment.public_key();
    for token in [token_of(&shares, &rekeyed.message()), token_of(&world.shares, &rekeyed.message())] {
        let error = world.trust.clone().extend(rekeyed.clone(), token).unwrap_err();
        assert!(
            matches!(error, Error::PublicKey { epoch: 1, expected, found } if (expected, found) == (world.genesis.public_key(), key)),
            "{error}"
        );
    }
}

#[test]
fn a_view_of_another_cluster_does_not_follow() {
    // The same servers and the same key under another name: the token is bound to the cluster.
    let world = vector_cluster();
    let elsewhere = View::genesis("elsewhere", world.constitution()).unwrap();
    let theirs = elsewhere.successor(world.constitution(), 9, Digest::of(b"log")).unwrap();
    let token = token_of(&world.shares, &theirs.message());
    let file = trust_file(&[(theirs.bytes().to_vec(), token.to_bytes().to_vec())]).encode();
    assert!(matches!(Trust::parse(&file), Err(Error::Predecessor { epoch: 1, .. })));
}

#[test]
fn an_oversized_file_is_not_read() {
    let found = fairpost_proto::trust::MAX_BYTES + 1;
    assert!(matches!(Trust::parse(&vec![0; found]), Err(Error::TooLarge { found: size }) if size == found));
}
