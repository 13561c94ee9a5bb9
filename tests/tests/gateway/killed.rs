//! Tests that each mail ends with exactly one outcome while the gateway, Postfix and the cluster's servers are killed
//! at random times.

mod fairness;
mod faults;

use std::collections::HashSet;
use std::time::Duration;

use fairpost::client::{Client, OpenOutcome};
use fairpost::{Identity, SealedMail};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{certified_identity, eventually};
use futures::future::join_all;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

pub(super) use self::faults::curl;
use super::letters::header;
use super::site::TestProvider;

/// Set this environment variable to reproduce a failure.
pub(super) const SEED_VARIABLE: &str = "FAIRPOST_TEST_SEED";
/// The environment variable for the number of mails, each of which goes to all recipients.
const MAILS_VARIABLE: &str = "FAIRPOST_MAILS";
const DEFAULT_MAILS: usize = 12;
/// The last recipient declines every mail.
const RECIPIENTS: [&str; 5] =
    ["a@example.net", "b@example.net", "c@example.net", "d@example.net", "e@example.net"];
const SENDER: &str = "anna@example.org";
/// One process is killed for this many sealed mails.
const MAILS_PER_KILL: usize = 4;
/// The longest pause between two kills.
const MAX_PAUSE_MILLIS: u64 = 800;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long"]
async fn each_mail_has_one_outcome_despite_random_kills() {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    let seed = number(SEED_VARIABLE).unwrap_or_else(rand::random);
    let mail_count = number(MAILS_VARIABLE).map_or(DEFAULT_MAILS, |mail_count| mail_count as usize);
    let total = mail_count * RECIPIENTS.len();
    println!("{SEED_VARIABLE}={seed} {MAILS_VARIABLE}={mail_count}");
    let mut provider = TestProvider::start().await;
    let (client, identities) =
        (provider.cluster.client(0).unwrap(), RECIPIENTS.map(|address| identity_of(&provider, address)));
    let (server, gateway) = (&provider.postfix, &provider.gateway);

    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let kill_at_random = async {
        for _ in 0..total / MAILS_PER_KILL {
            tokio::time::sleep(Duration::from_millis(random.random_range(0..MAX_PAUSE_MILLIS))).await;
            let (target, index) = (random.random_range(0..4), random.random_range(0..=usize::MAX));
            match target {
                0 => {
                    println!("the gateway is killed");
                    gateway.kill();
                    gateway.launch();
                }
                1 => {
                    println!("server {} is killed", index % 4);
                    provider.cluster.kill(index % 4).unwrap();
                    provider.cluster.launch(index % 4).unwrap();
                    provider.cluster.wait_ready(index % 4).await.unwrap();
                }
                _ => println!("a Postfix process is killed: {}", server.kill_process(index).await.unwrap()),
            }
        }
    };
    tokio::join!(
        send_mails(server, mail_count),
        answer_mails(server, &client, &identities, total),
        kill_at_random
    );

    gateway.wait_for_stage("accepted", total - mail_count).await;
    gateway.wait_for_stage("refused", mail_count).await;
    gateway.wait_idle().await;
    server.wait_for_empty_queues().await.unwrap();
    // A mail that Postfix or the gateway had just taken may arrive twice, with the same Message-ID.
    let mailboxes = RECIPIENTS.iter().flat_map(|address| server.mailbox(address));
    let (notices, invitations) = mailboxes.partition::<Vec<_>, _>(|mail| is_acceptance_notice(mail));
    assert_eq!(message_ids(&notices).len(), total - mail_count);
    let exchanges: HashSet<_> = invitations.iter().map(|mail| read_sealed(mail).exchange()).collect();
    assert_eq!((exchanges.len(), message_ids(&invitations).len()), (total, total));
    // The sender gets two notifications for each: that it was sent, and its outcome.
    let notifications = server.mailbox(SENDER);
    let (outcome_notices, posting_notices) =
        notifications.into_iter().partition::<Vec<_>, _>(|mail| mail.contains("certificate.pdf"));
    assert_eq!((message_ids(&posting_notices).len(), message_ids(&outcome_notices).len()), (total, total));
}

fn identity_of(provider: &TestProvider, address: &str) -> Identity {
    certified_identity(&provider.cluster.ca_directory(), address, 30, fairpost::now()).unwrap()
}

/// Sends each mail as a mail client does: it repeats the same mail until Postfix confirms it.
async fn send_mails(server: &MailServer, mail_count: usize) {
    for number in 0..mail_count {
        let mail = format!(
            "From: {SENDER}\r\nTo: undisclosed-recipients:;\r\nSubject: {number}\r\nMessage-ID: <{number}@example.org>\r\n\
             Date: Thu, 24 Dec 2026 10:00:00 +0100\r\n\r\n{}",
            "Notice.\r\n".repeat(500)
        );
        let try_submit = async || server.submit(SENDER, &RECIPIENTS, &mail).await.ok();
        eventually("Postfix's acceptance of a mail", try_submit).await.unwrap();
    }
}

/// Has the recipients answer each mail, until `total` exchanges are answered.
async fn answer_mails(server: &MailServer, client: &Client, identities: &[Identity], total: usize) {
    let mut answered = HashSet::new();
    while answered.len() < total {
        let find_unanswered = async || {
            let invitations = identities.iter().flat_map(|identity| {
                let mails = server.mailbox(identity.address().as_str());
                mails
                    .into_iter()
                    .filter(|mail| !is_acceptance_notice(mail))
                    .map(move |mail| (identity, read_sealed(&mail)))
            });
            let mut seen_exchanges = answered.clone();
            let unanswered: Vec<_> =
                invitations.filter(|(_, mail)| seen_exchanges.insert(mail.exchange())).collect();
            (!unanswered.is_empty()).then_some(unanswered)
        };
        let unanswered = eventually("an unanswered invitation", find_unanswered).await.unwrap();
        answered.extend(unanswered.iter().map(|(_, mail)| mail.exchange()));
        join_all(unanswered.into_iter().map(async |(identity, mut mail)| {
            if identity.address().as_str() == RECIPIENTS[RECIPIENTS.len() - 1] {
                client.refuse(identity, &mail).await.unwrap();
            } else {
                let opened = client.open(identity, &mut mail).await.unwrap();
                assert!(matches!(opened, OpenOutcome::Opened { .. }), "{}", mail.exchange());
            }
        }))
        .await;
    }
}

/// The recipients get these because they answer under the provider's CA without a recorded visit.
fn is_acceptance_notice(mail: &str) -> bool {
    mail.contains("We have no record of your visit")
}

fn read_sealed(mail: &str) -> SealedMail {
    SealedMail::read(mail.as_bytes()).unwrap()
}

fn message_ids(mails: &[String]) -> HashSet<&str> {
    mails.iter().map(|mail| header(mail, "Message-ID").unwrap()).collect()
}
