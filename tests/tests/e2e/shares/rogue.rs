//! Tests that a Byzantine follower cannot corrupt a token by withholding its signature share or sending a wrong one.

use fairpost_api::v1::{Outcome, State};
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{ClusterId, ExchangeId, Verdict};
use fairpost_proto::request::Method;
use fairpost_proto::threshold_signing::{self, Token};
use fairpost_proto::verify;
use fairpost_tests::rogue::RogueKeyShare;
use fairpost_tests::{Settings, call, open, request, sign_request, test_mail};

use crate::helpers::{RogueSetup, run_scenario};

/// Produces the rogue's response to a request for its share of an exchange.
type ShareHandler = fn(&RogueKeyShare, ExchangeId) -> Option<(Verdict, Vec<u8>)>;

fn foreign_share(_: &RogueKeyShare, exchange: ExchangeId) -> Option<(Verdict, Vec<u8>)> {
    let (_, shares) = threshold_signing::deal(3, 4, &mut fairpost_proto::os_rng()).ok()?;
    let other = ClusterId::new([7; 32]);
    let message =
        threshold_signing::Message::Verdict { cluster: other, verdict: Verdict::Released, exchange };
    Some((Verdict::Released, shares.first()?.sign(&message).to_bytes().to_vec()))
}

fn release_share(key_share: &RogueKeyShare, exchange: ExchangeId) -> Option<(Verdict, Vec<u8>)> {
    Some((Verdict::Released, key_share.share(Verdict::Released, exchange).to_bytes().to_vec()))
}

/// Each case's name, whether the share is invalid so that the rogue is blamed, and its handler.
const BAD_SHARES: [(&str, bool, ShareHandler); 6] = [
    ("none", false, |_, _| None),
    ("of another verdict", false, |key_share, exchange| {
        Some((Verdict::Withdrawn, key_share.share(Verdict::Withdrawn, exchange).to_bytes().to_vec()))
    }),
    ("of another exchange", true, |key_share, _| release_share(key_share, ExchangeId::new([7; 32]))),
    ("of another cluster's key", true, foreign_share),
    ("cut off", true, |key_share, exchange| {
        let (verdict, mut share) = release_share(key_share, exchange)?;
        share.pop();
        Some((verdict, share))
    }),
    ("of another verdict under the right name", true, |key_share, exchange| {
        Some((Verdict::Released, key_share.share(Verdict::Withdrawn, exchange).to_bytes().to_vec()))
    }),
];

/// How many exchanges it may take until the rogue's share is used. For half of them it is among the first two members
/// that are asked.
const MAX_EXCHANGES: usize = 40;

#[tokio::test(flavor = "multi_thread")]
async fn stale_missing_and_foreign_shares_of_a_member_spoil_no_token() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_follower(Settings::default()).await;
        let (contact, rogue_index) = (setup.honest[0], setup.rogue.id() as usize);
        let name = setup.cluster.nodes[rogue_index].name.clone();
        for (what, expects_blame, handler) in BAD_SHARES {
            let key_share = setup.rogue.key_share().clone();
            setup.rogue.set_share_handler(move |_, exchange| handler(&key_share, exchange));
            let before = setup.rogue.share_request_count();
            let mut is_blamed = false;
            for _ in 0..MAX_EXCHANGES {
                assert_contact_decides(&setup, contact).await;
                is_blamed = setup.cluster.status(contact).await.unwrap().blamed.contains(&name);
                if is_blamed || !expects_blame && setup.rogue.share_request_count() >= before + 3 {
                    break;
                }
            }
            assert!(setup.rogue.share_request_count() > before, "{what}: the rogue was asked for a share");
            assert_eq!(is_blamed, expects_blame, "{what}");
            if is_blamed {
                clear_blame(&setup, &name).await;
            }
        }
        setup.assert_available().await;
    })
    .await;
}

/// Asserts that the contact itself answers a receipt with a valid token, and that the recipient can open the mail.
async fn assert_contact_decides(setup: &RogueSetup, contact: usize) {
    let mut sealed = setup.seal();
    let cluster = setup.cluster.trust.cluster();
    let (recipient, nro) = (&setup.people.recipient, sealed.nro().clone());
    let receipt = recipient.sign(Nrr(MailReference::to(&nro))).unwrap();
    let evidence = Some(receipt.bytes());
    let message =
        sign_request(recipient, request(cluster, Method::Redeem, &nro, evidence), nro.bytes(), evidence)
            .unwrap();
    let channel = setup.cluster.channel(contact).unwrap();
    let outcome: Outcome = call(&channel, Method::Redeem, message).await.unwrap();
    assert_eq!(outcome.state(), State::Released);
    let (token, key) = (Token::parse(&outcome.token).unwrap(), setup.cluster.trust.public_key());
    verify::check_token(&key, cluster, Verdict::Released, sealed.exchange(), &token).unwrap();
    assert_eq!(open(&setup.client(contact), &setup.people, &mut sealed).await.unwrap(), test_mail());
}

async fn clear_blame(setup: &RogueSetup, name: &str) {
    let words = format!("blame clear {name} --yes --cluster-name test");
    let cleared = setup.cluster.ctl(&words).await.unwrap();
    // The rogue itself does not answer.
    assert_eq!(cleared.code, Some(2), "{}", cleared.err);
    assert!(setup.cluster.status(setup.honest[0]).await.unwrap().blamed.is_empty());
}
