//! The Rust SDK of Fairpost: seals, opens and withdraws certified mail, and verifies proofs.
//!
//! With certified mail, the recipient can read a mail if and only if the sender can prove that it was delivered. The
//! trusted third party is a Byzantine-fault-tolerant cluster of servers. This library is its client, for senders,
//! recipients and verifiers of proofs.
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
//! The example needs the crates `anyhow` and `tokio`. `fairpost dev -- cargo run` starts a local cluster, sets the
//! three variables, and runs it.
//!
//! It plays both parties: a real sender gets the card from the recipient. Sealing to a card means CMP2, and sealing to
//! a bare address CMP1. [`Client::open`] signs the recipient's receipt, and only then decrypts. The
//! [opening](content_proof) can be made only while sealing, and must not reach the recipient.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | identity | a user's address, private keys and certificate, in one secret file |
//! | trust file | the cluster's servers, public keys and CAs, against which everything is verified |
//! | exchange | the protocol run for one mail and one recipient |
//! | verdict | its final outcome: released, withdrawn, refused or expired |
//! | proof | the cluster's signed evidence of a verdict, which anybody with the trust file can verify offline |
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
//! | everybody | load the cluster's trust file, `cluster.trust` | [`trust::load`] |
//! | sender, recipient | keep keys and a certificate in a file | [`Identity`] |
//! | recipient | publish a card | [`Identity::card`], [`Card`] |
//! | sender | turn a letter into an e-mail that is ready to send | [`seal::email::seal`] |
//! | sender | seal arbitrary bytes | [`seal::seal`] |
//! | sender | prove by when a mail existed | [`Client::post`], [`PostingProof`] |
//! | recipient | inspect it, and open or refuse it | [`SealedMail`], [`Client::open`], [`Client::refuse`] |
//! | sender, recipient | query its status, or wait for its verdict | [`Client::status`], [`Client::watch`] |
//! | sender | withdraw it, or fetch the proof of its verdict | [`Client::withdraw`], [`Client::proof`] |
//! | judge | verify a proof offline | [`verify::verify`] |
//! | judge | verify what the mail said, accepted or not | [`content_proof::check`] |
//! | everybody | render a proof as a delivery certificate (PDF) | [`delivery_certificate`] |
//! | provider, judge | sign that PDF, and verify the signature | [`pades`] |
//! | everybody | keep an output from replacing a key or evidence | [`output_guard::check`] |
//! | developer | certify identities for a test | [`ca::Ca`] |
//!
//! `examples/first_mail.rs` shows the whole flow on one page. What these pages do not show serves Fairpost's own
//! programs, and may change in any release.
//!
//! # Features
//!
//! All are on by default, and the example above needs none.
//!
//! | feature | provides |
//! |---|---|
//! | `pdf` | [`delivery_certificate`] and [`pades`]; links OpenSSL 3 |
//! | `pkcs11` | keys in an HSM, for [`pades`] and [`ca`] |
//! | `cli` | the command `fairpost`, which also needs `pdf` and `pkcs11`; applications can leave it out |
//!
//! # Relies on
//!
//! - The trust file comes from a trusted source. No single server, mail or proof is trusted.
//! - The CAs in it certify only the owners of addresses.
//! - This machine's clock is within five minutes of the cluster's.
//!
//! # Guarantees
//!
//! - Nothing is signed until all possible checks have passed ([`client`]).
//! - No byte of a mail is returned before its content has been verified ([`Client::open`]).
//! - Memory does not grow with a mail: large data is buffered on disk ([`Spool`]).

#![deny(missing_docs)]

pub mod client;
#[cfg(feature = "cli")]
#[allow(missing_docs, reason = "only `internal` exports it")]
mod commands;
mod evidence;
mod files;
#[cfg(test)]
mod fuzzing;
mod messages;
mod pki;
pub mod seal;

use std::time::SystemTime;

pub use fairpost_proto::delivery_terms::{Address, AddressError, DeliveryTerms};
pub use fairpost_proto::ids::{ClusterId, Digest, ExchangeId, KeyId, Protocol, Span, Timestamp, Verdict};
pub use fairpost_proto::proof::Proof;
pub use fairpost_proto::proof_of_posting::{PostingProof, VerifiedPosting};
pub use fairpost_proto::verify;

pub use self::client::Client;
pub use self::evidence::{content_proof, output_guard};
#[cfg(feature = "pdf")]
pub use self::evidence::{delivery_certificate, pades};
pub use self::files::pem::Error as PemError;
pub use self::files::secret_file::Error as FileError;
pub use self::files::spool::Spool;
#[doc(no_inline)]
pub use self::identity::Identity;
pub use self::messages::mail::Error as MimeError;
pub use self::messages::sealed_mail::{Error as SealedMailError, SealedMail};
pub use self::pki::certificates::CertificateSummary;
pub use self::pki::public_key_file::{Card, Error as CardError};
pub use self::pki::{ca, identity, trust};
#[doc(no_inline)]
pub use self::trust::Trust;

/// What only Fairpost's own programs and tests need. Any release may change it.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "cli")]
    pub use crate::commands::{
        diagnostic_report, interrupt, local_cluster, path_args, sandbox, wrapped_command,
    };
    #[cfg(feature = "pdf")]
    pub use crate::evidence::evidence_bundle;
    pub use crate::files::state_directory;
    pub use crate::messages::{address, file_import};
    pub use crate::pki::{authentication, confirmation, identification};

    // The other items of these modules have a documented path.

    pub mod certificates {
        pub use crate::pki::certificates::{
            CertificateBundle, Error, MAX_BYTES, UnexpectedContent, read_request, read_revocation_list,
        };
    }

    pub mod draft {
        pub use crate::messages::draft::Draft;
    }

    #[cfg(feature = "pdf")]
    pub mod http {
        pub use crate::evidence::pades::http::client_builder;
    }

    pub mod mail {
        pub use crate::messages::mail::{
            CoverMail, DetectionMethod, EXTENSION, MAGIC, MAX_FIELD, MAX_FORWARDED, MAX_HEADER, MAX_NESTED,
            MEDIA_TYPE, SealedPart, find, pack,
        };
    }

    pub mod secret_file {
        pub use crate::files::secret_file::{OutputPath, read, read_bytes};
    }

    pub mod spool {
        pub use crate::files::spool::copy;
    }
}

/// The current time, from the system clock.
pub fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}
