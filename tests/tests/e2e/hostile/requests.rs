//! Tests that no invalid request for an exchange can decide it.

use fairpost::SealedMail;
use fairpost::ca::Ca;
use fairpost::identity::Identity;
use fairpost_api::v1::{PartyRequest, State};
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::{DeliveryTerms, UncheckedTerms};
use fairpost_proto::evidence::{MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{ClusterId, Digest, Protocol, Span, Timestamp, Verdict};
use fairpost_proto::request::{Method, Request};
use fairpost_tests::rogue_cluster::wait_for_equal_raft_logs;
use fairpost_tests::{
    Cluster, Parties, call, certified_identity, get_proof, is_undecided, open, prove, request, sign_request,
    test_mail, with_timeout,
};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

pub(super) const HOUR: Span = Span::from_seconds(3600);
const DAY: u64 = 86_400;

/// The exchange under attack, with its cluster, its parties and a stranger.
struct AttackedExchange<'a> {
    cluster: &'a Cluster,
    people: &'a Parties,
    nodes: Vec<Channel>,
    sealed: SealedMail,
    receipt: Vec<u8>,
    stranger: Identity,
    foreign_ca: tempfile::TempDir,
}

pub(super) async fn bad_input_is_refused_and_the_exchange_stays_undecided(
    cluster: &Cluster,
    people: &Parties,
) {
    let sealed = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
    let receipt = people.recipient.sign(Nrr(MailReference::to(sealed.nro()))).unwrap().bytes().to_vec();
    let foreign_ca = tempfile::tempdir().unwrap();
    Ca::new(foreign_ca.path()).init("Another CA", &[], fairpost::now()).unwrap();
    let stranger =
        certified_identity(&cluster.ca_directory(), "stranger@example.org", 365, fairpost::now()).unwrap();
    let nodes = (0..4).map(|node| cluster.channel(node).unwrap()).collect();
    let mut target = AttackedExchange { cluster, people, nodes, sealed, receipt, stranger, foreign_ca };
    // Wait until lagging nodes have applied the earlier entries and voted on them.
    crate::helpers::wait_for_certified_logs(cluster, &[0, 1, 2, 3], 0).await;
    wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
    let before = cluster.status(0).await.unwrap();

    target.check_malformed().await;
    target.check_swapped_evidence().await;
    target.check_misdirected_requests().await;
    target.check_bad_certificates().await;
    target.check_bad_terms().await;
    target.check_oversized().await;

    let nro = target.sealed.nro().clone();
    for node in &target.nodes {
        for party in [&people.sender, &people.recipient] {
            assert!(is_undecided(node, cluster.trust.cluster(), party, &nro).await.unwrap());
        }
    }
    let unproven =
        get_proof(&target.nodes[0], cluster.trust.cluster(), &people.sender, &nro).await.unwrap_err();
    assert_refusal(
        "a proof of nothing",
        &unproven.downcast().unwrap(),
        Code::FailedPrecondition,
        "UNDECIDED",
        &[],
    );
    wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
    let after = cluster.status(0).await.unwrap();
    assert_eq!(after.sequence, before.sequence, "no invalid request is ordered");
    assert_eq!(after.evidence_log_root, before.evidence_log_root);

    target.check_late_receipt().await;
    let client = cluster.client(0).unwrap();
    assert_eq!(open(&client, people, &mut target.sealed).await.unwrap(), test_mail());
    assert_eq!(prove(&client, people, &mut target.sealed).await.unwrap().verdict, Verdict::Released);
}

/// Asserts a refusal's code, its machine-readable reason, and the words in its message.
fn assert_refusal(what: &str, status: &Status, code: Code, reason: &str, words: &[&str]) {
    let found = status.get_details_error_info().map(|info| info.reason).unwrap_or_default();
    assert_eq!((status.code(), found.as_str()), (code, reason), "{what}: {}", status.message());
    for word in words {
        assert!(status.message().contains(word), "{what}: {word:?} is not in {:?}", status.message());
    }
}

fn assert_invalid(what: &str, status: &Status, field: &str, reason: &str, words: &[&str]) {
    assert_refusal(what, status, Code::InvalidArgument, reason, words);
    let details = status.get_details_bad_request().unwrap();
    let fields: Vec<String> = details.field_violations.into_iter().map(|found| found.field).collect();
    assert_eq!(fields, [field], "{what}");
}

impl AttackedExchange<'_> {
    fn id(&self) -> ClusterId {
        self.cluster.trust.cluster()
    }

    fn nro(&self) -> &Signed<Nro> {
        self.sealed.nro()
    }

    /// Sends a message to a node, which must refuse it.
    async fn call_refused(&self, method: Method, message: PartyRequest) -> Status {
        // Every node must refuse, so the message's bytes choose which one is asked.
        let node = message.request.iter().map(|byte| usize::from(*byte)).sum::<usize>() % 4;
        match call(&self.nodes[node], method, message).await {
            Err(status) => status,
            Ok(outcome) => panic!("answered with {outcome:?}"),
        }
    }

    /// Sends a valid redeem request with this evidence, and returns the refusal.
    async fn redeem(&self, nro: &Signed<Nro>, evidence: Option<&[u8]>) -> Status {
        let payload = request(self.id(), Method::Redeem, nro, evidence);
        let message = sign_request(&self.people.recipient, payload, nro.bytes(), evidence).unwrap();
        self.call_refused(Method::Redeem, message).await
    }

    /// Builds the recipient's valid redeem request.
    fn honest_request(&self) -> PartyRequest {
        let evidence = Some(self.receipt.as_slice());
        let payload = request(self.id(), Method::Redeem, self.nro(), evidence);
        sign_request(&self.people.recipient, payload, self.nro().bytes(), evidence).unwrap()
    }

    async fn check_malformed(&self) {
        let garbage: Vec<u8> = (0..300_u32).map(|byte| (byte * 31 % 251) as u8).collect();
        let cut = |bytes: &[u8]| [0, 1, bytes.len() / 2, bytes.len() - 1].map(|end| bytes[..end].to_vec());
        let trailing = |bytes: &[u8]| [bytes, &[0]].concat();
        let honest = self.honest_request();
        for bad in cut(&honest.nro).into_iter().chain([garbage.clone(), trailing(&honest.nro)]) {
            // Sign the request for the malformed NRO, so that only the NRO is at fault.
            let payload = request(self.id(), Method::Redeem, self.nro(), Some(&self.receipt));
            let payload =
                Request { body: fairpost_proto::request::body_digest(&bad, Some(&self.receipt)), ..payload };
            let message = sign_request(&self.people.recipient, payload, &bad, Some(&self.receipt)).unwrap();
            assert_invalid(
                "the NRO",
                &self.call_refused(Method::Redeem, message).await,
                "nro",
                "MALFORMED",
                &["NRO"],
            );
        }
        for bad in cut(&honest.request).into_iter().chain([garbage.clone(), trailing(&honest.request)]) {
            let message = PartyRequest { request: bad, ..honest.clone() };
            let status = self.call_refused(Method::Redeem, message).await;
            assert_invalid("the request", &status, "request", "MALFORMED", &["request"]);
        }
        let receipts = cut(&self.receipt).into_iter().skip(1).chain([garbage, trailing(&self.receipt)]);
        for bad in receipts {
            let status = self.redeem(self.nro(), Some(&bad)).await;
            assert_invalid("the receipt", &status, "evidence", "MALFORMED", &["receipt"]);
        }
        self.check_flipped_bits(&honest).await;
    }

    /// Flips single bits in each part: in the signature at its end, and at intervals before it.
    async fn check_flipped_bits(&self, honest: &PartyRequest) {
        let offsets =
            |bytes: &[u8]| (0..bytes.len()).step_by(bytes.len() / 12).chain([bytes.len() - 1]).collect();
        let flip = |bytes: &[u8], offset: usize| {
            let mut flipped = bytes.to_vec();
            flipped[offset] ^= 1 << (offset % 8);
            flipped
        };
        let offsets_of = |bytes: &[u8]| -> Vec<usize> { offsets(bytes) };
        let codes = [Code::InvalidArgument, Code::FailedPrecondition, Code::PermissionDenied];
        let is_last = |bytes: &[u8], offset: usize| offset == bytes.len() - 1;
        for offset in offsets_of(&honest.nro) {
            let message = PartyRequest { nro: flip(&honest.nro, offset), ..honest.clone() };
            let status = self.call_refused(Method::Redeem, message).await;
            assert!(codes.contains(&status.code()), "bit {offset} of the NRO: {status:?}");
            if is_last(&honest.nro, offset) {
                assert_invalid(
                    "the NRO's signature",
                    &status,
                    "nro",
                    "MALFORMED",
                    &["signature", "not by key"],
                );
            }
        }
        for offset in offsets_of(&honest.request) {
            let message = PartyRequest { request: flip(&honest.request, offset), ..honest.clone() };
            let status = self.call_refused(Method::Redeem, message).await;
            assert!(codes.contains(&status.code()), "bit {offset} of the request: {status:?}");
            if is_last(&honest.request, offset) {
                assert_invalid("the request's signature", &status, "request", "MALFORMED", &["not by key"]);
            }
        }
        for offset in offsets_of(&self.receipt) {
            let bad = flip(&self.receipt, offset);
            let status = self.redeem(self.nro(), Some(&bad)).await;
            assert!(codes.contains(&status.code()), "bit {offset} of the receipt: {status:?}");
            if is_last(&self.receipt, offset) {
                assert_invalid("the receipt's signature", &status, "evidence", "MALFORMED", &["not by key"]);
            }
        }
    }

    /// Offers valid evidence of the wrong kind, for the wrong mail, or from the wrong signer.
    async fn check_swapped_evidence(&self) {
        let (reference, people) = (MailReference::to(self.nro()), self.people);
        let refusal = people.recipient.sign(Refusal(reference)).unwrap();
        let withdrawal = people.sender.sign(Withdrawal(reference)).unwrap();
        for (bytes, typ) in [(refusal.bytes(), "refusal"), (withdrawal.bytes(), "withdrawal")] {
            let status = self.redeem(self.nro(), Some(bytes)).await;
            let (found, expected) = (format!("fairpost.{typ}+cose"), "fairpost.nrr+cose");
            assert_invalid(typ, &status, "evidence", "MALFORMED", &[&found, expected]);
        }
        let payload = request(self.id(), Method::Refuse, self.nro(), Some(&self.receipt));
        let message =
            sign_request(&people.recipient, payload, self.nro().bytes(), Some(&self.receipt)).unwrap();
        let status = self.call_refused(Method::Refuse, message).await;
        assert_invalid(
            "a receipt as refusal",
            &status,
            "evidence",
            "MALFORMED",
            &["refusal+cose", "nrr+cose"],
        );

        let status = self.redeem(self.nro(), None).await;
        assert_invalid("no receipt", &status, "evidence", "PRESENCE", &["receipt", "without"]);

        let other = people.seal(self.cluster, Protocol::Cmp2, HOUR).unwrap();
        let receipt = people.recipient.sign(Nrr(MailReference::to(other.nro()))).unwrap();
        let status = self.redeem(self.nro(), Some(receipt.bytes())).await;
        let ids = [self.sealed.exchange().to_string(), other.exchange().to_string()];
        assert_invalid("another exchange", &status, "evidence", "FOREIGN", &[&ids[0], &ids[1]]);

        // The same terms, signed for another sealed mail: another NRO of the same exchange.
        let terms = self.sealed.terms().clone();
        let other_nro = people.sender.sign(Nro { terms, sealed: Digest::of(b"another mail") }).unwrap();
        let receipt = people.recipient.sign(Nrr(MailReference::to(&other_nro))).unwrap();
        let status = self.redeem(self.nro(), Some(receipt.bytes())).await;
        let digests = [self.nro().digest().to_string(), other_nro.digest().to_string()];
        assert_invalid("another NRO", &status, "evidence", "FOREIGN", &[&digests[0], &digests[1]]);

        let receipt = self.stranger.sign(Nrr(reference)).unwrap();
        let status = self.redeem(self.nro(), Some(receipt.bytes())).await;
        let keys = [people.recipient.key_id().to_string(), self.stranger.key_id().to_string()];
        assert_invalid("a stranger's receipt", &status, "evidence", "FOREIGN", &[&keys[0], &keys[1]]);
    }

    /// Sends requests with the wrong signer, cluster, method, exchange, body or time.
    async fn check_misdirected_requests(&self) {
        let (people, receipt) = (self.people, Some(self.receipt.as_slice()));
        let valid = || request(self.id(), Method::Redeem, self.nro(), receipt);
        let send = async |signer: &Identity, method: Method, payload: Request| {
            let message = sign_request(signer, payload, self.nro().bytes(), receipt).unwrap();
            self.call_refused(method, message).await
        };
        for signer in [&self.stranger, &people.sender] {
            let status = send(signer, Method::Redeem, valid()).await;
            let key = signer.key_id().to_string();
            assert_refusal("a stranger", &status, Code::PermissionDenied, "STRANGER", &["recipient", &key]);
        }
        for method in [Method::Status, Method::Proof] {
            let payload = Request { method: Method::Status, ..valid() };
            let status = send(&self.stranger, method, payload).await;
            assert_refusal(
                "a nosy stranger",
                &status,
                Code::PermissionDenied,
                "STRANGER",
                &["sender or recipient"],
            );
        }
        let status =
            send(&people.recipient, Method::Withdraw, Request { method: Method::Withdraw, ..valid() }).await;
        assert_refusal(
            "the other party",
            &status,
            Code::PermissionDenied,
            "STRANGER",
            &["only the mail's sender may call withdraw"],
        );

        let foreign = ClusterId::new([7; 32]);
        let status = send(&people.recipient, Method::Redeem, Request { cluster: foreign, ..valid() }).await;
        let ids = [self.id().to_string(), foreign.to_string()];
        assert_refusal(
            "another cluster",
            &status,
            Code::FailedPrecondition,
            "OTHER_CLUSTER",
            &[&ids[0], &ids[1]],
        );

        let status =
            send(&people.recipient, Method::Redeem, Request { method: Method::Refuse, ..valid() }).await;
        assert_invalid("another method", &status, "request", "FOREIGN", &["refuse", "redeem"]);

        let other = people.seal(self.cluster, Protocol::Cmp2, HOUR).unwrap();
        let payload = Request { exchange: other.exchange(), ..valid() };
        let status = send(&people.recipient, Method::Redeem, payload).await;
        let ids = [self.sealed.exchange().to_string(), other.exchange().to_string()];
        assert_invalid("another exchange", &status, "request", "FOREIGN", &[&ids[0], &ids[1]]);

        let payload = valid();
        let signed_for = payload.body.to_string();
        let other_receipt = people.recipient.sign(Nrr(MailReference::to(other.nro()))).unwrap();
        let message = PartyRequest {
            evidence: other_receipt.bytes().to_vec(),
            ..sign_request(&people.recipient, payload, self.nro().bytes(), receipt).unwrap()
        };
        let status = self.call_refused(Method::Redeem, message).await;
        let received =
            fairpost_proto::request::body_digest(self.nro().bytes(), Some(other_receipt.bytes())).to_string();
        assert_invalid("another body", &status, "request", "FOREIGN", &[&signed_for, &received]);

        let now = fairpost::now().millis();
        for time in [now - 310_000, now + 330_000] {
            let time = Timestamp::from_millis(time).unwrap();
            let status = send(&people.recipient, Method::Redeem, Request { time, ..valid() }).await;
            assert_refusal("a replay", &status, Code::FailedPrecondition, "CLOCK", &[&time.to_string()]);
            let server_time =
                status.get_details_error_info().unwrap().metadata["server_time_millis"].parse::<u64>();
            assert!(server_time.unwrap().abs_diff(now) < 60_000, "the error reports the server's time");
        }
    }

    /// Sends valid signatures with invalid certificates.
    async fn check_bad_certificates(&self) {
        let people = self.people;
        // The recipient's own key gets an expired certificate, and one from an unknown CA.
        let file = self.foreign_ca.path().join("recipient.id");
        people.recipient.create(&file).unwrap();
        let recipient = |ca: &std::path::Path, days, at: Timestamp| {
            let mut identity = Identity::load(&file).unwrap();
            let request = identity.request_csr().unwrap();
            identity
                .install(&Ca::new(ca).issue_for_request(identity.address(), &request, days, at).unwrap(), at)
                .unwrap();
            identity
        };
        let past = Timestamp::from_seconds(fairpost::now().seconds() - 3 * DAY).unwrap();
        let expired = recipient(&self.cluster.ca_directory(), 1, past);
        let foreign = recipient(self.foreign_ca.path(), 365, fairpost::now());
        for (what, identity) in [("expired", &expired), ("foreign", &foreign)] {
            let receipt = identity.sign(Nrr(MailReference::to(self.nro()))).unwrap();
            let status = self.redeem(self.nro(), Some(receipt.bytes())).await;
            assert_invalid(what, &status, "evidence", "CERTIFICATE", &["receipt", "recipient@example.org"]);
        }

        // A sender's certificate is from an unknown CA, has expired, expires too soon, or is for another address.
        let now = fairpost::now();
        let of_another_ca =
            certified_identity(self.foreign_ca.path(), "sender@example.org", 365, now).unwrap();
        let expired_sender =
            certified_identity(&self.cluster.ca_directory(), "sender@example.org", 1, past).unwrap();
        let expiring_sender =
            certified_identity(&self.cluster.ca_directory(), "sender@example.org", 1, now).unwrap();
        for (what, sender, lifetime) in [
            ("a foreign CA", &of_another_ca, HOUR),
            ("an expired certificate", &expired_sender, HOUR),
            ("a certificate that ends too soon", &expiring_sender, Span::from_seconds(2 * DAY)),
            ("another's address", &self.stranger, HOUR),
        ] {
            let nro = self.sign_nro(sender, |terms| {
                terms.sender.key = sender.key_id();
                terms.expires = terms.created.plus(lifetime);
            });
            let status = self.redeem_with_valid_receipt(&nro).await;
            assert_invalid(what, &status, "nro", "CERTIFICATE", &["certificate"]);
        }
        // A stranger signs an NRO that names the sender's key.
        let nro = self.sign_nro(&self.stranger, |_| ());
        let keys = [people.sender.key_id().to_string(), self.stranger.key_id().to_string()];
        assert_invalid(
            "a forged NRO",
            &self.redeem_with_valid_receipt(&nro).await,
            "nro",
            "FOREIGN",
            &[&keys[0], &keys[1]],
        );
    }

    /// Signs an NRO with changed terms.
    fn sign_nro(&self, sender: &Identity, change: impl FnOnce(&mut UncheckedTerms)) -> Signed<Nro> {
        let mut fields = self.people.terms(self.cluster, Protocol::Cmp2, Digest::of(b"content"));
        change(&mut fields);
        sender
            .sign(Nro { terms: DeliveryTerms::new(fields).unwrap(), sealed: Digest::of(b"sealed") })
            .unwrap()
    }

    /// Redeems this NRO with a valid receipt, and returns the refusal.
    async fn redeem_with_valid_receipt(&self, nro: &Signed<Nro>) -> Status {
        let receipt = self.people.recipient.sign(Nrr(MailReference::to(nro))).unwrap();
        self.redeem(nro, Some(receipt.bytes())).await
    }

    /// Sends terms that this cluster does not accept.
    async fn check_bad_terms(&self) {
        let sender = &self.people.sender;
        let foreign = ClusterId::new([9; 32]);
        let nro = self.sign_nro(sender, |terms| terms.cluster = foreign);
        let ids = [self.id().to_string(), foreign.to_string()];
        let status = self.redeem_with_valid_receipt(&nro).await;
        assert_refusal(
            "another cluster's",
            &status,
            Code::FailedPrecondition,
            "OTHER_CLUSTER",
            &[&ids[0], &ids[1]],
        );

        let longest = self.cluster.trust.view().parameters().longest_lifetime;
        let too_long = Span::from_seconds(longest.millis() / 1000 + 1);
        let nro = self.sign_nro(sender, |terms| terms.expires = terms.created.plus(too_long));
        let status = self.redeem_with_valid_receipt(&nro).await;
        let spans = [longest.to_string(), too_long.to_string()];
        assert_refusal(
            "for too long",
            &status,
            Code::FailedPrecondition,
            "LIFETIME",
            &[&spans[0], &spans[1]],
        );

        let tomorrow = fairpost::now().plus(Span::from_seconds(DAY));
        let tomorrow = Timestamp::from_seconds(tomorrow.seconds()).unwrap();
        let nro = self.sign_nro(sender, |terms| {
            (terms.created, terms.expires) = (tomorrow, tomorrow.plus(HOUR));
        });
        let status = self.redeem_with_valid_receipt(&nro).await;
        let created = tomorrow.to_string();
        assert_refusal(
            "from tomorrow",
            &status,
            Code::FailedPrecondition,
            "CREATED_LATER",
            &[&created, "20"],
        );
    }

    async fn check_oversized(&self) {
        let large = vec![0; 25 * 1024];
        let status = self.redeem(self.nro(), Some(&large)).await;
        assert_invalid("a large receipt", &status, "evidence", "MALFORMED", &["25600", "24576"]);
        for node in &self.nodes {
            let message = PartyRequest { evidence: vec![0; 8 << 20], ..self.honest_request() };
            let status = call(node, Method::Redeem, message).await.unwrap_err();
            let codes = [Code::OutOfRange, Code::ResourceExhausted];
            assert!(codes.contains(&status.code()), "{status:?}");
            assert!(
                is_undecided(node, self.id(), &self.people.sender, self.nro()).await.unwrap(),
                "the node still answers after an oversized message"
            );
        }
    }

    /// A receipt after the deadline is refused, and after the grace the exchange has expired for everybody.
    async fn check_late_receipt(&self) {
        let second = Span::from_seconds(1);
        let nro = self.sign_nro(&self.people.sender, |terms| terms.expires = terms.created.plus(second));
        let expires = nro.payload().terms.expires;
        sleep_until(expires).await;
        let status = self.redeem_with_valid_receipt(&nro).await;
        let deadline = expires.to_string();
        assert_refusal(
            "a late receipt",
            &status,
            Code::FailedPrecondition,
            "TOO_LATE",
            &[&deadline, "deadline"],
        );
        let reported_deadline = &status.get_details_error_info().unwrap().metadata["expires_millis"];
        assert_eq!(*reported_deadline, expires.millis().to_string());

        sleep_until(expires.plus(self.cluster.trust.view().parameters().grace)).await;
        let payload = request(self.id(), Method::Status, &nro, None);
        let message = sign_request(&self.people.sender, payload, nro.bytes(), None).unwrap();
        let outcome = call(&self.nodes[1], Method::Status, message).await.unwrap();
        assert_eq!(outcome.state(), State::Expired);
        let receipt = self.people.recipient.sign(Nrr(MailReference::to(&nro))).unwrap();
        let payload = request(self.id(), Method::Redeem, &nro, Some(receipt.bytes()));
        let message =
            sign_request(&self.people.recipient, payload, nro.bytes(), Some(receipt.bytes())).unwrap();
        let late = call(&self.nodes[2], Method::Redeem, message).await.unwrap();
        assert_eq!((late.state(), late.token), (State::Expired, outcome.token));
    }
}

/// Sleeps until this machine's clock, which is also the cluster's, reaches `time`.
async fn sleep_until(time: Timestamp) {
    let waiting = async {
        while fairpost::now() < time {
            let remaining = time.millis().saturating_sub(fairpost::now().millis()) + 1;
            tokio::time::sleep(std::time::Duration::from_millis(remaining)).await;
        }
    };
    with_timeout("the clock to reach the given time", waiting).await.unwrap();
}
