//! Test users: a sender and a recipient with certificates from the cluster's development CA.

use std::io::{Cursor, Read as _};
use std::path::Path;

use anyhow::bail;
use fairpost::ca::Ca;
use fairpost::client::{Client, ContentDisclosure, OpenOutcome};
use fairpost::identity::Identity;
use fairpost::trust::Trust;
use fairpost::{Card, SealedMail, seal};
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::{Address, DeliveryTerms, Recipient, Sender, UncheckedTerms};
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{Digest, Protocol, Span, Timestamp, Verdict};
use fairpost_proto::mail_sealing::{self, DecryptionPolicy, Salt, SealParameters};
use fairpost_proto::os_rng;
use fairpost_proto::proof::Proof;
use fairpost_proto::sealed_mail_header;
use fairpost_proto::verify::{self, Report};
use rand::Rng as _;

use crate::Cluster;

/// A sender and a recipient.
pub struct Parties {
    /// sender@example.org.
    pub sender: Identity,
    /// recipient@example.org.
    pub recipient: Identity,
}

/// Returns a test mail that must survive byte for byte. It has attachments, UTF-8 and 8-bit headers, a NUL and long
/// lines.
pub fn test_mail() -> Vec<u8> {
    let mut mail =
        b"From: sender@example.org\r\nTo: recipient@example.org\r\nSubject: Gr\xfc\xdfe und \xe2\x98\x83\r\n\
        MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=frontier\r\n\r\n--frontier\r\n\
        Content-Type: text/plain; charset=utf-8\r\n\r\nZu Ihren H\xc3\xa4nden.\r\n--frontier\r\n\
        Content-Type: application/octet-stream; name=data.bin\r\n\r\n"
            .to_vec();
    mail.extend((0..20_000_u32).map(|byte| (byte % 251) as u8));
    mail.extend(b"\r\n--frontier--\r\n");
    mail
}

/// A sealed mail whose content differs from what its sender signed.
pub struct FraudulentMail {
    /// The sealed MIME part, as the sender sends it.
    pub part: Vec<u8>,
    /// The same part, as the recipient parses it.
    pub mail: SealedMail,
}

/// Creates an identity with a certificate from the CA in `ca`, issued at `at` and valid for `days`.
pub fn certified_identity(ca: &Path, address: &str, days: u32, at: Timestamp) -> anyhow::Result<Identity> {
    let address = Address::parse(address)?;
    let mut identity = Identity::generate(address.clone());
    let certificate = Ca::new(ca).issue_for_request(&address, &identity.request_csr()?, days, at)?;
    identity.install(&certificate, at)?;
    Ok(identity)
}

impl Parties {
    /// Creates both users, with certificates from the cluster's CA.
    pub fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let person = |address| certified_identity(&cluster.ca_directory(), address, 365, fairpost::now());
        Ok(Self { sender: person("sender@example.org")?, recipient: person("recipient@example.org")? })
    }

    /// Seals [`test_mail`] from the sender to the recipient.
    pub fn seal(&self, cluster: &Cluster, protocol: Protocol, lifetime: Span) -> anyhow::Result<SealedMail> {
        self.seal_for(&cluster.trust, protocol, lifetime)
    }

    /// Like [`Self::seal`], for the cluster of this trust file.
    pub fn seal_for(&self, trust: &Trust, protocol: Protocol, lifetime: Span) -> anyhow::Result<SealedMail> {
        self.seal_with(trust, seal::Options { protocol, lifetime, now: None })
    }

    /// Like [`Self::seal_for`], with options that can also set the mail's creation time.
    pub fn seal_with(&self, trust: &Trust, options: seal::Options) -> anyhow::Result<SealedMail> {
        let card = Card::parse(&self.recipient.card(fairpost::now())?)?;
        let mut sealed = Vec::new();
        seal::seal(&self.sender, &card, trust, options, Cursor::new(test_mail()), &mut sealed)?;
        Ok(SealedMail::read(&sealed[..])?)
    }

    /// Returns the terms of an exchange from the sender to the recipient that starts now and expires in an hour.
    pub fn terms(&self, cluster: &Cluster, protocol: Protocol, content: Digest) -> UncheckedTerms {
        let mut nonce = [0; 16];
        os_rng().fill_bytes(&mut nonce);
        let (sender, recipient) = (&self.sender, &self.recipient);
        let created = fairpost::now();
        UncheckedTerms {
            protocol,
            cluster: cluster.trust.cluster(),
            nonce,
            sender: Sender { address: sender.address().clone(), key: sender.key_id() },
            recipient: Recipient { address: recipient.address().clone(), key: Some(recipient.key_id()) },
            content,
            created,
            expires: created.plus(Span::from_seconds(3600)),
        }
    }

    /// Creates a fake recipient, whose key none of the cluster's CAs has certified, and the NRO of a mail to it.
    pub fn invent_recipient(
        &self,
        cluster: &Cluster,
        change: impl FnOnce(&mut UncheckedTerms),
    ) -> anyhow::Result<(Identity, Signed<Nro>)> {
        let (folder, now) = (tempfile::tempdir()?, fairpost::now());
        Ca::new(folder.path()).init("Nobody's CA", &[], now)?;
        let invented = certified_identity(folder.path(), self.recipient.address().as_str(), 365, now)?;
        let mut fields = self.terms(cluster, Protocol::Cmp2, Digest::of(b"nothing"));
        fields.recipient.key = Some(invented.key_id());
        change(&mut fields);
        let nro = Nro { terms: DeliveryTerms::new(fields)?, sealed: Digest::of(b"nothing") };
        Ok((invented, self.sender.sign(nro)?))
    }

    /// Seals `garbage` under terms that commit to [`test_mail`]. The result passes every check that is possible before
    /// release.
    pub fn seal_fraudulent(
        &self,
        cluster: &Cluster,
        protocol: Protocol,
        garbage: &[u8],
    ) -> anyhow::Result<FraudulentMail> {
        let salt = Salt::generate(&mut os_rng());
        let promised = mail_sealing::content_commitment(&salt, &test_mail()[..])?;
        let terms = DeliveryTerms::new(self.terms(cluster, protocol, promised))?;
        let recipient = self.recipient.sealing_key().public();
        let access = match protocol {
            Protocol::Cmp1 => DecryptionPolicy::Cmp1,
            Protocol::Cmp2 => {
                DecryptionPolicy::Cmp2 { recipient, sender: self.sender.sealing_key().public() }
            }
        };
        let (trust, exchange) = (&cluster.trust, terms.exchange());
        let sealing = SealParameters { cluster: trust.cluster(), key: trust.public_key(), exchange, access };
        let mut body = Vec::new();
        let sealed_body = mail_sealing::seal(&sealing, &salt, garbage, &mut body)?;
        let nro = self.sender.sign(Nro { terms, sealed: sealed_body.digest })?;
        let mut part = Vec::new();
        mail_sealing::write_header(&sealed_mail_header::write_header(&nro), &mut part)?;
        part.extend(body);
        Ok(FraudulentMail { mail: SealedMail::read(&part[..])?, part })
    }
}

/// Opens the mail as the recipient, and returns its plaintext.
pub async fn open(client: &Client, people: &Parties, mail: &mut SealedMail) -> anyhow::Result<Vec<u8>> {
    match client.open(&people.recipient, mail).await? {
        OpenOutcome::Opened { mail: mut opened, .. } => {
            let mut bytes = Vec::new();
            opened.read_to_end(&mut bytes)?;
            Ok(bytes)
        }
        OpenOutcome::Shut(outcome) => bail!("the mail was not released: {}", outcome.verdict),
    }
}

/// Fetches a proof as the sender, and verifies it after a round trip through its encoding.
pub async fn prove(client: &Client, people: &Parties, mail: &mut SealedMail) -> anyhow::Result<Report> {
    let (proof, _) = client.proof(&people.sender, mail, ContentDisclosure::Content).await?;
    let proof = Proof::parse(&proof.to_bytes())?;
    let report = verify::verify(&proof, client.trust())?;
    if report.verdict != Verdict::Released {
        return Ok(report);
    }
    Ok(verify::verify_with_mail(&proof, client.trust(), mail.part()?, std::io::sink())?)
}
