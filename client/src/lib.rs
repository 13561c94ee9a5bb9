//! The Rust SDK of Fairpost: seals, opens and withdraws certified mail, and verifies proofs.
//!
//! ```no_run
//! use std::{env, io, path::Path};
//!
//! use fairpost::seal::{Addressee, email};
//! use fairpost::{Card, Client, Identity, SealedMail, client, content_proof, trust, verify};
//!
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     let trust = trust::load(Path::new(&env::var("FAIRPOST_CLUSTER")?))?;
//!     let anna = Identity::load(Path::new(&env::var("FAIRPOST_SENDER")?))?;
//!     let ben = Identity::load(Path::new(&env::var("FAIRPOST_RECIPIENT")?))?;
//!     let card = Card::parse(&ben.card(fairpost::now())?)?;
//!     let letter = io::Cursor::new("From: anna@example.org\r\nSubject: Notice\r\n\r\nI quit.\r\n");
//!     let mut email = email::seal(&anna, Addressee::Card(&card), &trust, &Default::default(), letter)?;
//!     let files = email.save_in(Path::new("."))?; // send files.message, keep both
//!
//!     let client = Client::new(trust.clone(), client::Options::default())?;
//!     client.open(&ben, &mut SealedMail::read(std::fs::File::open(files.message)?)?).await?;
//!     let (proof, _) = client.proof(&anna, &email.header, client::ContentDisclosure::Content).await?;
//!     let report = verify::verify(&proof, &trust)?;
//!     content_proof::check(&report.terms, std::fs::File::open(files.opening)?, io::sink())?;
//!     println!("{}", report.verdict); // Released
//!     Ok(())
//! }
//! ```
//!
//! `fairpost dev -- cargo run` runs this against a local cluster. The [opening](content_proof) can be made only while
//! sealing, and must not reach the recipient.
//!
//! With certified mail, the recipient can read a mail if and only if the sender can prove that it was delivered. The
//! trusted third party is a Byzantine-fault-tolerant cluster of servers. This library is its client, for senders,
//! recipients and verifiers of proofs.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | exchange | the protocol run for one mail and one recipient |
//! | verdict | its final outcome: released, withdrawn, refused or expired |
//! | token | the cluster's threshold signature on a verdict; that for "released" decrypts the mail |
//! | terms | what both parties sign, including their addresses, the deadline and a salted hash of the mail |
//! | to seal | to encrypt a mail to that future token, and sign its terms |
//! | lock | the mail's encrypted file key |
//! | NRO, NRR | non-repudiation of origin and of receipt: what the sender signs, and the recipient's receipt |
//! | card | a recipient's certified public keys |
//! | CMP1, CMP2 | the protocols: a released mail opens for anybody who has it, or only for its two parties |
//! | opening | a file with the plaintext and the salt of its signed hash, with which the sender proves the content |
//! | view, epoch | a configuration of the cluster, and the period in which it is in force |
//! | genesis | the cluster's first view |
//! | judge | whoever verifies a proof |
//!
//! # Where to start
//!
//! | who | task | API |
//! |---|---|---|
//! | everybody | load the cluster's trust file, `cluster.trust` | [`trust`] |
//! | sender, recipient | keep keys and a certificate | [`Identity`], in a file of mode 0600 |
//! | recipient | publish a card | [`Identity::card`], [`Card`] |
//! | sender | turn a letter into an e-mail that is ready to send | [`seal::email`] |
//! | sender | do that step by step | [`draft`], [`seal::seal`], [`mail::pack()`] |
//! | sender | seal a mail for a recipient without a card | [`seal::seal_to_address`] |
//! | recipient | inspect it, and open or refuse it | [`SealedMail`], [`Client::open`], [`Client::refuse`] |
//! | sender | prove by when it existed | [`Client::post`], [`PostingProof`] |
//! | sender | prove its content, accepted or not | [`seal::seal_with_opening`], [`content_proof`] |
//! | sender | withdraw it, or prove its verdict | [`Client::withdraw`], [`Client::proof`] |
//! | everybody | extract a card, a certificate or a trust file from a saved mail | [`file_import`] |
//! | sender, recipient | query its status | [`Client::status`] |
//! | judge | verify a proof offline | [`verify`], [`evidence_bundle`] |
//! | judge | learn whom a proof relies on | [`identification`], [`confirmation`] |
//! | everybody | render a proof as a delivery certificate (PDF) | [`delivery_certificate`] |
//! | provider, judge | sign that PDF, and verify the signature | [`pades`] |
//!
//! `examples/first_mail.rs` shows the whole flow on one page. [`ca`] is a CA for development.
//!
//! The default feature `pdf` provides [`delivery_certificate`], [`pades`] and [`evidence_bundle`], and links OpenSSL 3.
//! Only Fairpost's own commands need the other one, `cli`.
//!
//! # Relies on
//!
//! - The trust file comes from a trusted source. No single server, mail or proof is trusted.
//! - The CAs in it certify only the owners of addresses.
//! - This machine's clock is within five minutes of the cluster's.
//!
//! # Guarantees
//!
//! - Nothing is signed until all possible checks have passed ([`client`], [`sealed_mail`]).
//! - No byte of a mail is returned before its content has been verified ([`Client::open`]).
//! - Memory does not grow with a mail: large data is buffered on disk ([`spool`]).

#![deny(missing_docs)]

pub mod client;
mod commands;
mod evidence;
mod files;
#[cfg(test)]
mod fuzzing;
mod messages;
mod pki;
pub mod seal;

use std::time::SystemTime;

pub use self::commands::interrupt;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use self::commands::path_args;
#[doc(hidden)]
pub use self::commands::{diagnostic_report, local_cluster, sandbox, wrapped_command};
pub use self::evidence::{content_proof, output_guard};
#[cfg(feature = "pdf")]
pub use self::evidence::{delivery_certificate, evidence_bundle, pades};
#[doc(hidden)]
pub use self::files::state_directory;
pub use self::files::{pem, secret_file, spool};
pub use self::messages::{address, draft, file_import, mail, sealed_mail};
pub use self::pki::{
    authentication, ca, certificates, confirmation, identification, identity, public_key_file, trust, x509,
};

pub use client::Client;
pub use fairpost_proto::delivery_terms::Address;
pub use fairpost_proto::ids::{Protocol, Span, Timestamp, Verdict};
pub use fairpost_proto::proof::Proof;
pub use fairpost_proto::proof_of_posting::PostingProof;
pub use fairpost_proto::{armor, verify};
#[doc(no_inline)]
pub use identity::Identity;
#[doc(no_inline)]
pub use public_key_file::Card;
#[doc(no_inline)]
pub use sealed_mail::SealedMail;
#[doc(no_inline)]
pub use trust::Trust;

/// The current time, from the system clock.
pub fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}
