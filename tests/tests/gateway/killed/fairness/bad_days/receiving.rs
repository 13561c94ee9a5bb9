//! The customers' receiving programs, and the invariant that no key reaches another customer's mail, or a letter
//! without a receipt.

use std::collections::BTreeMap;
use std::io::Cursor;

use fairpost::seal::{Addressee, Options, seal_with_opening};
use fairpost::{Address, Proof, Protocol, Span, Verdict, delivery_certificate};
use fairpost_tests::release::Release;
use fairpost_tests::{certified_identity, eventually};
use rand::seq::IteratorRandom as _;
use serde_json::{Value, json};

use super::super::text;
use super::{CONTENT, SENDER, Scenario};
use crate::killed::faults::curl;
use crate::letters::pack;

const DOMAINS: [&str; 2] = ["example.org", "example.com"];
const OWN_RECIPIENT: &str = "own@example.org";

/// A program for each customer, and what the test knows of the mails to them.
#[derive(Default)]
pub(super) struct Mailroom {
    programs: Vec<Program>,
    /// By id.
    mails: BTreeMap<String, IncomingMail>,
}

struct Program {
    domain: &'static str,
    authorization: String,
    position: String,
    /// The last stage with which each mail was listed.
    stages: BTreeMap<String, String>,
}

struct IncomingMail {
    to: String,
    /// Whether its program has asked to accept it, and may. Nobody else answers these mails.
    may_have_receipt: bool,
}

impl Scenario {
    /// Creates the keys, and sends each customer mails. Call it before any backup and any step of the clock.
    pub(super) async fn open_mailroom(&mut self) -> Mailroom {
        let (provider, mut mailroom) = (&self.run.provider.inner, Mailroom::default());
        if provider.gateway.release != Release::current_build() {
            return mailroom;
        }
        for domain in DOMAINS {
            let key =
                provider.gateway.succeed(&format!("api-key new --receive --name mailroom {domain}")).await;
            let authorization = format!("Authorization: Bearer {}", key.trim());
            mailroom.programs.push(Program {
                domain,
                authorization,
                position: "0".to_owned(),
                stages: BTreeMap::new(),
            });
        }
        let mut add = |id: &str, to: &str| {
            mailroom.mails.insert(id.to_owned(), IncomingMail { to: to.to_owned(), may_have_receipt: false });
        };
        for to in ["in1@example.com", "in2@example.com", OWN_RECIPIENT] {
            let mail =
                json!({"from": SENDER, "to": to, "subject": "Lease", "text": CONTENT, "days": 3}).to_string();
            let options =
                ["-H", &self.run.authorization, "-H", "Content-Type: application/json", "--data", &mail];
            add(
                text(
                    &serde_json::from_slice::<Value>(&self.run.call(&options, "").await).unwrap()["exchange"],
                ),
                to,
            );
        }
        let eve =
            certified_identity(&provider.cluster.ca_directory(), "eve@example.net", 30, fairpost::now())
                .unwrap();
        for to in ["in3@example.org", "in4@example.org", "in5@example.com"] {
            let (letter, mut part) =
                (Cursor::new(format!("Subject: Lease\r\n\r\n{CONTENT}\r\n")), Vec::new());
            let options =
                Options { protocol: Protocol::Cmp1, lifetime: Span::from_seconds(3 * 86_400), now: None };
            let recipient = Address::parse(to).unwrap();
            let sealed = seal_with_opening(
                &eve,
                Addressee::Address(&recipient),
                &provider.cluster.trust,
                options,
                letter,
                &mut part,
                std::io::sink(),
            )
            .unwrap();
            provider
                .postfix
                .deliver_inbound("eve@example.net", &[to], &pack(&sealed.terms, &part))
                .await
                .unwrap();
            add(&sealed.exchange.to_string(), to);
        }
        let are_listed = async || {
            mailroom.poll(self).await;
            (mailroom.programs.iter().map(|program| program.stages.len()).sum::<usize>()
                == mailroom.mails.len())
            .then_some(())
        };
        eventually("all mails in their programs' lists", are_listed).await.unwrap();
        mailroom
    }

    /// `path` follows `/v1/received`.
    async fn call_received(&self, authorization: &str, method: &str, path: &str) -> (u16, Vec<u8>) {
        let url = format!("http://{}/v1/received{path}", self.run.provider.inner.postfix.ports.spare[3]);
        let unthrottled_response = async || {
            Some(curl(&["-H", authorization, "-X", method, &url]).await).filter(|(status, _)| *status != 429)
        };
        eventually(&format!("a response from {url} that is not 429"), unthrottled_response).await.unwrap()
    }

    fn is_closed(&self, domain: &str) -> bool {
        domain == "example.com" && self.record.closed_at.is_some()
    }
}

impl Mailroom {
    /// Follows each program's list, as the manual says.
    async fn poll(&mut self, scenario: &Scenario) {
        for program in self.programs.iter_mut().filter(|program| !scenario.is_closed(program.domain)) {
            let path = format!("?limit=100&after={}", program.position);
            let (status, body) = scenario.call_received(&program.authorization, "GET", &path).await;
            let page: Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(status, 200, "{page}");
            for mail in page["mails"].as_array().unwrap() {
                assert!(text(&mail["to"]).ends_with(program.domain), "{} has listed {mail}", program.domain);
                program.stages.insert(text(&mail["id"]).to_owned(), text(&mail["stage"]).to_owned());
            }
            text(&page["next"]).clone_into(&mut program.position);
        }
    }

    /// One program asks to accept one of its mails. Whether that works depends on what has happened before.
    pub(super) async fn accept_one(&mut self, scenario: &mut Scenario) {
        let Some((id, mail)) = self.mails.iter_mut().choose(&mut scenario.run.random) else { return };
        let program = self.programs.iter().find(|program| mail.to.ends_with(program.domain)).unwrap();
        mail.may_have_receipt = mail.to != OWN_RECIPIENT;
        let (status, _) =
            scenario.call_received(&program.authorization, "POST", &format!("/{id}/accept")).await;
        println!("{} the program accepts for {}: {status}", scenario.now(), mail.to);
        assert!(mail.may_have_receipt || status == 403, "a key has answered its own customer's mail");
        if status == 200 {
            let (_, letter) =
                scenario.call_received(&program.authorization, "GET", &format!("/{id}/letter")).await;
            assert!(String::from_utf8_lossy(&letter).contains(CONTENT), "{} can't read its letter", mail.to);
        }
    }

    /// Tries each key, also those that send, on each mail.
    pub(super) async fn expect_only_own_accepted_letters(&mut self, scenario: &Scenario) {
        self.poll(scenario).await;
        let sending_keys =
            [&scenario.run.authorization, &scenario.leaving_authorization].map(|key| (None, key));
        let receiving_keys =
            self.programs.iter().map(|program| (Some(program.domain), &program.authorization));
        for (domain, authorization) in receiving_keys.chain(sending_keys) {
            for (id, mail) in &self.mails {
                let call = async |method, name| {
                    scenario.call_received(authorization, method, &format!("/{id}{name}")).await
                };
                let (status, letter) = call("GET", "/letter").await;
                if domain.is_none_or(|domain| !mail.to.ends_with(domain) || scenario.is_closed(domain)) {
                    let others = [call("POST", "/accept").await.0, call("GET", "/certificate").await.0];
                    let is_refused = others.iter().chain([&status]).all(|status| matches!(status, 401 | 404));
                    assert!(
                        is_refused,
                        "the key of {domain:?} reaches the mail to {}: {status} {others:?}",
                        mail.to
                    );
                    continue;
                }
                let has_letter = String::from_utf8_lossy(&letter).contains(CONTENT);
                assert!(!has_letter || mail.may_have_receipt, "{} has a letter without a receipt", mail.to);
                if let (200, pdf) = call("GET", "/certificate").await {
                    let files = delivery_certificate::read(pdf.as_slice()).unwrap().unwrap();
                    let proof = Proof::parse(&files.proof).unwrap();
                    let is_released =
                        fairpost::verify::verify(&proof, &proof.trust).unwrap().verdict == Verdict::Released;
                    let has_content = has_letter || files.sealed.is_some() || files.opening.is_some();
                    assert!(is_released || !has_content, "{} has content without a receipt", mail.to);
                    assert!(!is_released || mail.may_have_receipt, "a stranger has accepted for {}", mail.to);
                }
            }
        }
    }

    /// Call it once all mails have ended.
    pub(super) fn expect_all_ends_seen(&self, scenario: &Scenario) {
        for program in self.programs.iter().filter(|program| !scenario.is_closed(program.domain)) {
            assert!(
                program.stages.values().all(|stage| stage != "open"),
                "an end was missed: {:?}",
                program.stages
            );
        }
    }
}
