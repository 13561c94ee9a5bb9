//! Renews seals with document time stamps from services whose certificates and clocks the tests choose.

use fairpost_proto::ids::Span;
use lopdf::{Dictionary, IncrementalDocument, Object, ObjectId, dictionary};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

use super::RenewalStatus::{Counted, Incomplete, Late, Untrusted};
use super::*;
use crate::evidence::pades::testing::{TimestampServer, token};
use crate::evidence::pades::{
    Addition, PdfSigner, PdfSigningKey, Report, Status, der, generate, pdf, verify_sealed_revision, x509,
};
use crate::pki::signature_scheme::Hash;

/// Counted from 2100, so that the tests' seals, which are made now, are older than all of their renewals.
pub(crate) fn year(number: u64) -> Timestamp {
    Timestamp::from_seconds(4_102_444_800 + number * 365 * 86_400).unwrap()
}

/// The key and certificate chain of a CA or a time-stamp service (TSA).
pub(crate) struct CertifiedKey {
    parameters: CertificateParams,
    key: KeyPair,
    /// Its own certificate first.
    chain: Vec<Vec<u8>>,
}

impl CertifiedKey {
    fn new(name: &str, end: Timestamp, is_ca: bool, issuer: Option<&Self>) -> Self {
        let (mut parameters, key) =
            (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.not_after = crate::pki::x509::date(end);
        if is_ca {
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        } else {
            parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::TimeStamping];
        }
        let signer = issuer.map_or((&parameters, &key), |issuer| (&issuer.parameters, &issuer.key));
        let own = parameters.signed_by(&key, &Issuer::from_params(signer.0, signer.1)).unwrap();
        let mut chain = vec![own.der().to_vec()];
        chain.extend(issuer.iter().flat_map(|issuer| issuer.chain.clone()));
        Self { parameters, key, chain }
    }

    /// A root CA that has expired before any renewal, which does not matter for an anchor.
    pub(crate) fn root(name: &str) -> Self {
        Self::new(name, year(0), true, None)
    }

    fn issue_ca(&self, end: Timestamp) -> Self {
        Self::new("CA", end, true, Some(self))
    }

    pub(crate) fn issue_tsa(&self, end: Timestamp) -> Self {
        Self::new("Service", end, false, Some(self))
    }

    pub(crate) fn as_trusted_cas(&self) -> TrustedCas {
        TrustedCas(self.chain.clone())
    }

    pub(crate) fn lifetime(&self) -> Lifetime {
        Lifetime::of(&[&summaries(&self.chain)]).unwrap()
    }

    /// A document time stamp in the form that it has after its digest was checked against a file.
    pub(in crate::evidence::pades) fn verified_stamp(
        &self,
        time: Timestamp,
        byte_range: Option<Range<usize>>,
    ) -> DocumentTimestamp {
        DocumentTimestamp { time, signer: self.chain[0].clone(), certificates: Vec::new(), byte_range }
    }

    async fn stamp(&self, pdf: &[u8], time: Timestamp) -> Vec<u8> {
        self.sign_stamp(with_revision(pdf, |update| _ = add_unsigned_stamp(update, true)), time, 0).await
    }

    /// Signs the stamp that [`add_unsigned_stamp`] has prepared, leaving the last `uncovered` bytes out.
    async fn sign_stamp(&self, mut pdf: Vec<u8>, time: Timestamp, uncovered: usize) -> Vec<u8> {
        let find = |text: &str| pdf.windows(text.len()).rposition(|bytes| bytes == text.as_bytes()).unwrap();
        let (gap, offsets) = (find("(0000"), find("9999999999 9999999999 9999999999"));
        let (start, end) = (gap + TOKEN_HEX_DIGITS + 2, pdf.len() - uncovered);
        pdf.splice(offsets..offsets + 32, format!("{gap:10} {start:10} {:10}", end - start).into_bytes());
        let digest = Hash::Sha256.of(&[&pdf[..gap], &pdf[start..end]]);
        let imprint = der::sequence(&[&der::sequence(&[Hash::Sha256.oid()]), &der::octets(digest.as_ref())]);
        let key = PdfSigningKey::from_pem(&self.key.serialize_pem()).unwrap();
        let token = hex::encode(token(&key, &self.chain, &imprint, &[], time).await.unwrap());
        pdf.splice(gap..start, format!("<{token:0<TOKEN_HEX_DIGITS$}>").into_bytes());
        pdf
    }
}

const TOKEN_HEX_DIGITS: usize = 4096;

fn with_revision(pdf: &[u8], change: impl FnOnce(&mut IncrementalDocument)) -> Vec<u8> {
    let (mut update, mut bytes) = (IncrementalDocument::load_from(pdf).unwrap(), Vec::new());
    change(&mut update);
    update.save_to(&mut bytes).unwrap();
    bytes
}

fn add_unsigned_stamp(update: &mut IncrementalDocument, has_field: bool) -> ObjectId {
    let stamp = update.new_document.add_object(dictionary! {
        "Type" => "DocTimeStamp",
        "SubFilter" => "ETSI.RFC3161",
        "ByteRange" => [0, 9_999_999_999, 9_999_999_999, 9_999_999_999].map(Object::Integer).to_vec(),
        "Contents" => Object::string_literal("0".repeat(TOKEN_HEX_DIGITS)),
    });
    if has_field {
        add_field(update, field_of(stamp));
    }
    stamp
}

fn field_of(stamp: ObjectId) -> Dictionary {
    dictionary! { "Subtype" => "Widget", "FT" => "Sig", "V" => stamp, "Rect" => vec![Object::Integer(0); 4] }
}

fn add_field(update: &mut IncrementalDocument, field: Dictionary) {
    let catalog = update.get_prev_documents().trailer.get(b"Root").unwrap().as_reference().unwrap();
    update.opt_clone_object_to_new_document(catalog).unwrap();
    let field = update.new_document.add_object(field);
    let form = update.new_document.get_dictionary_mut(catalog).unwrap().get_mut(b"AcroForm").unwrap();
    form.as_dict_mut().unwrap().get_mut(b"Fields").unwrap().as_array_mut().unwrap().push(field.into());
}

/// A seal whose time stamp's certificate expires at `end`, and a root for renewals.
struct ArchivedSeal {
    pdf: Vec<u8>,
    end: Timestamp,
    root: CertifiedKey,
    trusted: TrustedCas,
}

impl ArchivedSeal {
    async fn seal(pdf: Vec<u8>) -> Self {
        let (own, tsa, root) =
            (generate("Seal").unwrap(), TimestampServer::start().await, CertifiedKey::root("Root"));
        let signer = PdfSigner::new(PdfSigningKey::from_pem(&own.key_pem).unwrap(), &own.chain_pem).unwrap();
        let signer = signer.with_timestamps(tsa.url()).unwrap().without_revocation_data();
        let sealed = signer.seal_with_report(pdf).await.unwrap();
        let limit = sealed.lifetime().unwrap().limited_by;
        assert_eq!(limit.subject, "CN=Demo time-stamp service");
        let mut trusted = TrustedCas::from_pem(&(own.ca_pem + tsa.ca_pem())).unwrap();
        trusted.0.extend(root.chain.clone());
        Self { pdf: sealed.pdf, end: limit.not_after, root, trusted }
    }

    async fn new() -> Self {
        Self::seal(pdf::blank_document().unwrap()).await
    }

    /// Verifies `pdf`, and asserts that it is trusted until `until`, with these renewals.
    #[track_caller]
    fn expect(&self, pdf: &[u8], until: Timestamp, statuses: &[RenewalStatus]) -> Report {
        let report = verify_sealed_revision(pdf, &self.trusted);
        let lifetime = report.lifetime.as_ref().unwrap();
        let found: Vec<_> = lifetime.renewals.iter().map(|renewal| renewal.status).collect();
        assert_eq!(
            (report.status, lifetime.until(), &found[..]),
            (Status::Trusted, until, statuses),
            "{report:?}"
        );
        report
    }
}

#[tokio::test]
async fn only_a_renewal_in_time_extends_a_seal() {
    let archive = ArchivedSeal::new().await;
    let [first, second] = [6, 12].map(|end| archive.root.issue_tsa(year(end)));
    archive.expect(&archive.pdf, archive.end, &[]);
    let once = first.stamp(&archive.pdf, archive.end).await;
    let twice = second.stamp(&once, year(6)).await;
    let report = archive.expect(&[b"\r\n", &twice[..]].concat(), year(12), &[Counted; 2]);
    assert_eq!((report.additions, report.lifetime.unwrap().gap()), (vec![Addition::Timestamp], None));
    archive.expect(&first.stamp(&twice, year(6)).await, year(12), &[Counted; 3]);

    let too_late = year(6).plus(Span::from_seconds(1));
    let backdated = second.stamp(&second.stamp(&once, too_late).await, year(5)).await;
    let report = archive.expect(&backdated, year(6), &[Counted, Late, Late]);
    assert_eq!(report.lifetime.unwrap().gap(), Some(year(6)..too_late));
}

#[tokio::test]
async fn an_untrusted_renewal_neither_extends_nor_breaks_a_seal() {
    let archive = ArchivedSeal::new().await;
    let untrusted_tsa = CertifiedKey::root("Root").issue_tsa(year(50));
    let pdf = untrusted_tsa.stamp(&archive.pdf, archive.end).await;
    assert_eq!(archive.expect(&pdf, archive.end, &[Untrusted]).additions, [Addition::Timestamp]);
    let pdf =
        archive.root.issue_tsa(year(6)).stamp(&untrusted_tsa.stamp(&pdf, year(40)).await, archive.end).await;
    archive.expect(&pdf, year(6), &[Untrusted, Untrusted, Counted]);

    let unverified = verify_sealed_revision(&pdf, &TrustedCas::default());
    assert_eq!((unverified.status, unverified.lifetime.unwrap().until()), (Status::Intact, archive.end));
}

#[tokio::test]
async fn a_renewal_lasts_as_long_as_its_whole_chain() {
    let archive = ArchivedSeal::new().await;
    let service = archive.root.issue_ca(year(3)).issue_tsa(year(6));
    let pdf = service.stamp(&archive.pdf, archive.end).await;
    assert_eq!(archive.expect(&pdf, year(3), &[Counted]).lifetime.unwrap().limited_by.subject, "CN=CA");
    let pdf = archive.root.issue_tsa(year(5)).stamp(&pdf, year(2)).await;
    archive.expect(&service.stamp(&pdf, year(4)).await, year(5), &[Counted, Counted, Untrusted]);
}

#[tokio::test]
async fn a_renewal_has_to_cover_the_seal_and_its_own_revision() {
    let mut earlier = (0, 0);
    let prepared =
        with_revision(&pdf::blank_document().unwrap(), |update| earlier = add_unsigned_stamp(update, false));
    let root = CertifiedKey::root("Other");
    let service = root.issue_tsa(year(6));
    let mut archive = ArchivedSeal::seal(service.sign_stamp(prepared, crate::now(), 0).await).await;
    archive.trusted.0.extend(root.chain);
    let borrowed = with_revision(&archive.pdf, |update| add_field(update, field_of(earlier)));
    archive.expect(&borrowed, archive.end, &[Incomplete]);

    let prepared = with_revision(&archive.pdf, |update| _ = add_unsigned_stamp(update, true));
    let short = service.sign_stamp(prepared, archive.end, 30).await;
    archive.expect(&short, archive.end, &[Incomplete]);
    archive.expect(&service.stamp(&short, archive.end).await, year(6), &[Incomplete, Counted]);
}

#[tokio::test]
async fn a_renewal_does_not_hide_an_amendment() {
    let archive = ArchivedSeal::new().await;
    let service = archive.root.issue_tsa(year(6));
    let mut changed = service.stamp(&archive.pdf, archive.end).await;
    let offset = changed.windows(7).rposition(|bytes| bytes == b"/Rect[0").unwrap();
    changed.splice(offset..offset + 13, *b"/Rect[1 1 1 1");
    assert_eq!(archive.expect(&changed, archive.end, &[]).additions, [Addition::Other]);

    let amended = with_revision(&archive.pdf, |update| add_field(update, dictionary! { "FT" => "Tx" }));
    let report = archive.expect(&service.stamp(&amended, archive.end).await, year(6), &[Counted]);
    assert!(report.additions.contains(&Addition::Other));
}

#[tokio::test]
async fn a_seal_without_a_trusted_time_stamp_ends_with_its_certificate() {
    let (root, tsa) = (CertifiedKey::root("Root"), TimestampServer::start().await);
    let end = Timestamp::from_seconds(crate::now().seconds() + 86_400).unwrap();
    let own = root.issue_tsa(end);
    let pem = |der: &Vec<u8>| fairpost_proto::armor::encode("CERTIFICATE", der);
    let key = PdfSigningKey::from_pem(&own.key.serialize_pem()).unwrap();
    let signer = PdfSigner::new(key, &own.chain.iter().map(pem).collect::<String>()).unwrap();
    let stamping = signer.clone().with_timestamps(tsa.url()).unwrap().without_revocation_data();
    let mut archive = ArchivedSeal { pdf: Vec::new(), end, trusted: root.as_trusted_cas(), root };
    for signer in [signer, stamping] {
        archive.pdf = signer.seal(pdf::blank_document().unwrap()).await.unwrap();
        let report = archive.expect(&archive.pdf, end, &[]);
        assert_eq!(report.signer_certificates, summaries(&own.chain));
        archive.expect(&archive.root.issue_tsa(year(6)).stamp(&archive.pdf, end).await, end, &[Counted]);
    }
    archive.trusted.0.extend(x509::read_pem(tsa.ca_pem()).unwrap());
    assert!(verify_sealed_revision(&archive.pdf, &archive.trusted).lifetime.unwrap().until() > end);
}

#[test]
fn a_file_cannot_make_each_renewal_parse_any_number_of_issuers() {
    let large: Vec<_> =
        (0..40).map(|number| CertifiedKey::root(&format!("{number:04000}")).chain.remove(0)).collect();
    let service = CertifiedKey::root("Root").issue_tsa(year(1));
    let all: Vec<_> = service.chain.iter().chain(&service.chain).chain(&large).map(Vec::as_slice).collect();
    let issuers = issuers_among(&all);
    assert_eq!(issuers[..2], [&service.chain[1], &large[0]]);
    assert!(issuers.concat().len() <= MAX_ISSUER_BYTES && MAX_ISSUER_BYTES < large.concat().len());
}
