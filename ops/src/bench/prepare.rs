//! Prepares exchanges before the measurement starts: the terms, NRO and NRR of each.
//!
//! A cluster never sees a mail, only signed statements about it. Most exchanges therefore use a random digest: sealing
//! a mail costs the sender as much as the cluster spends on the exchange, and would prove nothing. One exchange in
//! [`REAL_MAIL_INTERVAL`] has a real mail, which the token must decrypt afterwards.

use std::io::Cursor;
use std::sync::atomic::{AtomicUsize, Ordering};

use fairpost::{Card, identity, seal};
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::{self, DeliveryTerms, Recipient, Sender, UncheckedTerms};
use fairpost_proto::evidence::{MailReference, Nro, Nrr};
use fairpost_proto::ids::{Digest, ExchangeId, Protocol, Span, Timestamp};
use fairpost_proto::request;
use fairpost_proto::trust::Trust;
use rand::Rng as _;

use super::users::TestUsers;

/// One in this many exchanges has a real mail.
pub(super) const REAL_MAIL_INTERVAL: usize = 50;
/// How long an exchange lasts, if the cluster's rules allow that: longer than any run.
const MAIL_LIFETIME: Span = Span::from_seconds(86_400);
/// The content of each real mail.
const TEST_MAIL: &[u8] =
    b"From: sender@bench.example\r\nTo: recipient@bench.example\r\nSubject: Notice\r\n\r\nDear reader.\r\n";

/// Why an exchange can't be prepared.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The terms are inconsistent.
    #[error(transparent)]
    ExchangeTerms(#[from] delivery_terms::Error),
    /// Signing failed.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// The recipient's card is invalid.
    #[error(transparent)]
    Card(#[from] fairpost::CardError),
    /// Sealing the mail failed.
    #[error(transparent)]
    Seal(#[from] seal::Error),
    /// A worker thread panicked.
    #[error("a thread that prepared the benchmark's test mails panicked")]
    Panicked,
}

/// An exchange that is ready to be redeemed.
pub(super) struct PreparedTestMail {
    /// Its number, from which [`TestUsers::sender_and_recipient`] selects the sender and recipient.
    pub(super) number: usize,
    pub(super) exchange: ExchangeId,
    pub(super) nro: Vec<u8>,
    pub(super) nrr: Vec<u8>,
    /// The body digest that a redeem request signs.
    pub(super) redeem_body_digest: Digest,
    /// The body digest that a proof request signs.
    pub(super) proof_body_digest: Digest,
    /// The sealed mail, if there is one.
    pub(super) mail: Option<Vec<u8>>,
}

/// Prepares `count` exchanges, numbered from `first_number`, on all processors. Calls `report_progress` with the number
/// that are ready.
pub(super) fn prepare(
    users: &TestUsers,
    trust: &Trust,
    first_number: usize,
    count: usize,
    now: Timestamp,
    report_progress: &(dyn Fn(usize) + Sync),
) -> Result<Vec<PreparedTestMail>, Error> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let prepared_count = AtomicUsize::new(0);
    let work = |numbers: std::ops::Range<usize>| -> Result<Vec<PreparedTestMail>, Error> {
        numbers
            .filter_map(|number| {
                let prepared = prepare_one(users, trust, number, now).transpose()?;
                report_progress(prepared_count.fetch_add(1, Ordering::Relaxed) + 1);
                Some(prepared)
            })
            .collect()
    };
    let per_thread = count.div_ceil(threads).max(1);
    let ranges = (first_number..first_number + count)
        .step_by(per_thread)
        .map(|start| start..(start + per_thread).min(first_number + count));
    std::thread::scope(|scope| {
        let workers: Vec<_> = ranges.map(|numbers| scope.spawn(|| work(numbers))).collect();
        let mut exchanges = Vec::with_capacity(count);
        for worker in workers {
            exchanges.extend(worker.join().map_err(|_| Error::Panicked)??);
        }
        Ok(exchanges)
    })
}

/// Returns `None` if there are no users.
fn prepare_one(
    users: &TestUsers,
    trust: &Trust,
    number: usize,
    now: Timestamp,
) -> Result<Option<PreparedTestMail>, Error> {
    let Some((sender, recipient)) = users.sender_and_recipient(number) else { return Ok(None) };
    let parameters = trust.view().parameters();
    let lifetime = MAIL_LIFETIME.clamp(parameters.shortest_lifetime, parameters.longest_lifetime);
    let (nro, mail) = if number.is_multiple_of(REAL_MAIL_INTERVAL) {
        let card = Card::parse(&recipient.card(now)?)?;
        let mut mail = Vec::new();
        // CMP1, so that whoever has the token can open it.
        let options = seal::Options { protocol: Protocol::Cmp1, lifetime, now: Some(now) };
        let sealed = seal::seal(sender, &card, trust, options, Cursor::new(TEST_MAIL), &mut mail)?;
        (sealed.nro, Some(mail))
    } else {
        let created = Timestamp::from_seconds(now.seconds()).unwrap_or(now);
        let terms = DeliveryTerms::new(UncheckedTerms {
            protocol: Protocol::Cmp2,
            cluster: trust.cluster(),
            nonce: random(),
            sender: Sender { address: sender.address().clone(), key: sender.key_id() },
            recipient: Recipient { address: recipient.address().clone(), key: Some(recipient.key_id()) },
            content: Digest::new(random()),
            created,
            expires: created.plus(lifetime),
        })?;
        (sender.sign(Nro { terms, sealed: Digest::new(random()) })?, None)
    };
    let nrr = recipient.sign(Nrr(MailReference::to(&nro)))?.bytes().to_vec();
    Ok(Some(PreparedTestMail {
        number,
        exchange: nro.payload().terms.exchange(),
        redeem_body_digest: request::body_digest(nro.bytes(), Some(&nrr)),
        proof_body_digest: request::body_digest(nro.bytes(), None),
        nro: Signed::bytes(&nro).to_vec(),
        nrr,
        mail,
    }))
}

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    rand::rng().fill_bytes(&mut bytes);
    bytes
}
