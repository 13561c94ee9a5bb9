//! Tests that servers reject malicious input and unauthorized calls.
//!
//! All cases run against one cluster. Each rejection must name its reason, with the expected and the actual value, and
//! must decide nothing: afterwards the targeted exchange is still undecided, and can be completed.

mod callers;
mod many;
mod requests;

use fairpost::client::Error;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::mail_sealing::MalformedContent;
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::verify::{self, ContentCheck};
use fairpost_tests::{Cluster, Parties, Settings, test_mail};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn invalid_requests_are_rejected_with_a_reason_and_decide_nothing() {
    let mut cluster = Cluster::start(Settings { slow_elections: true, ..Settings::default() }).await.unwrap();
    let people = Parties::new(&cluster).unwrap();
    callers::services_admit_only_authorized_callers(&cluster).await;
    callers::empty_and_oversized_batches_block_no_exchange(&cluster, &people).await;
    requests::bad_input_is_refused_and_the_exchange_stays_undecided(&cluster, &people).await;
    garbage_under_a_valid_lock_is_proof_of_fraud(&cluster, &people).await;
    many::the_same_receipt_two_hundred_times_has_one_answer(&cluster, &people).await;
    many::a_race_for_the_verdict_has_one_winner_everywhere(&cluster, &people).await;
    callers::a_members_invalid_messages_fill_no_log(&cluster).await;
    many::a_deadline_is_kept_when_there_is_no_quorum(&mut cluster, &people).await;
}

async fn garbage_under_a_valid_lock_is_proof_of_fraud(cluster: &Cluster, people: &Parties) {
    let client = cluster.client(0).unwrap();
    for protocol in [Protocol::Cmp1, Protocol::Cmp2] {
        let mut fraud = people.seal_fraudulent(cluster, protocol, b"not what was promised").unwrap();
        let caught = match client.open(&people.recipient, &mut fraud.mail).await {
            Err(Error::Fraud(caught)) => caught,
            other => panic!("{other:?}"),
        };
        let promised = fraud.mail.terms().content;
        assert!(
            matches!(&caught.garbage, MalformedContent::Content { committed, found }
                if *committed == promised && found != committed),
            "{}",
            caught.garbage
        );
        let proof = Proof::parse(&caught.proof.unwrap().to_bytes()).unwrap();
        assert_eq!(proof.claim, Claim::Fraud);
        let without_mail = verify::verify(&proof, &cluster.trust).unwrap();
        assert_eq!(without_mail.opening, ContentCheck::NotShown, "a claim alone accuses nobody");
        let part = std::io::Cursor::new(&fraud.part);
        let report = verify::verify_with_mail(&proof, &cluster.trust, part, std::io::sink()).unwrap();
        assert_eq!(
            (report.verdict, report.opening),
            (Verdict::Released, ContentCheck::Fraud(caught.garbage))
        );
    }
    // A recipient of the promised content cannot prove fraud.
    let mut honest = people.seal(cluster, Protocol::Cmp2, requests::HOUR).unwrap();
    assert_eq!(fairpost_tests::open(&client, people, &mut honest).await.unwrap(), test_mail());
    let (proof, _) = client.fraud_proof(&people.recipient, &honest).await.unwrap();
    let part = honest.part().unwrap();
    let refused = verify::verify_with_mail(&proof, &cluster.trust, part, std::io::sink()).unwrap_err();
    assert!(matches!(refused, verify::Error::NoFraud { .. }), "{refused}");
}
