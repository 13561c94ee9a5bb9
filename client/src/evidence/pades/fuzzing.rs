//! Fuzzes PDFs, their signatures, and the replies of time-stamp and revocation services.
//!
//! OpenSSL has made the seeds, all with one self-signed certificate.

use fairpost_hostile::{Target, run};
use lopdf::xref::XrefType;
use lopdf::{Document, Object, Stream, dictionary};

use super::algorithm::Algorithm;
use super::cms::{self, SignedContent, SignedDataBuilder};
use super::lifetime::tests::{CertifiedKey, year};
use super::{PdfSigningKey, Status, TrustedCas, generate, revocation, timestamp, x509};
use crate::evidence::delivery_certificate::{self, pdf_loader};

const MESSAGE: &[u8] = b"message";
const SIGNATURE: &[u8] = include_bytes!("../../../../tests/corpus/cms/valid-openssl");
const REPLY: &[u8] = include_bytes!("../../../../tests/corpus/timestamp-reply/valid-openssl");
const SEALED_PDF: &[u8] = include_bytes!("../../../verify-page/test/inputs/sealed.pdf");

#[test]
fn cms_signatures() {
    let verify = |bytes: &[u8]| {
        assert!(cms::verify(bytes, Some(&[b"another message"])).is_err());
        cms::verify(bytes, Some(&[MESSAGE])).map(drop)
    };
    run(vec![Target::new("cms", verify).seed(SIGNATURE).places(&["signature"]).slow()]);
}

#[test]
fn timestamp_replies() {
    let read = |reply: &[u8]| {
        timestamp::check(timestamp::token_in(reply)?, &[MESSAGE]).map(drop).map_err(super::Error::from)
    };
    run(vec![
        Target::new("timestamp-reply", read).seed(REPLY).places(&["signature", "stamp", "RFC 3161"]).slow(),
    ]);
}

/// Signs each input, because a mutated reply fails at its signature before its content is read.
#[test]
fn timestamp_contents() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let service = generate::for_timestamps("Test").unwrap();
    let key = PdfSigningKey::from_pem(&service.key_pem).unwrap();
    let chain = x509::read_pem(&service.chain_pem).unwrap();
    let target = Target::lenient("timestamp-content", move |info| {
        let unsigned = SignedDataBuilder::new(&chain, Algorithm::P256, SignedContent::Timestamp(info));
        let signature =
            runtime.block_on(key.sign(Algorithm::P256, &chain[0], unsigned.signed_attributes())).unwrap();
        timestamp::check(&unsigned.finish(&signature, None), &[MESSAGE]).map(drop)
    });
    run(vec![target.seed(cms::verify(timestamp::token_in(REPLY).unwrap(), None).unwrap().content).slow()]);
}

#[test]
fn revocation_replies() {
    let der = cms::verify(SIGNATURE, Some(&[MESSAGE])).unwrap().signer;
    run(vec![
        Target::new("ocsp-response", move |bytes| {
            revocation::read_ocsp_for(bytes, &[7], der).or(Err("OCSP"))
        })
        .places(&["OCSP"])
        .slow(),
        Target::new("seal-crl", move |bytes| revocation::read_crl(bytes, der, None).or(Err("CRL")))
            .places(&["CRL"])
            .slow(),
    ]);
}

/// Only the objects that are read. In a real certificate, most mutations hit a font.
fn small_pdf(table: XrefType) -> Vec<u8> {
    let proof = delivery_certificate::read(SEALED_PDF).unwrap().unwrap().proof;
    let mut document = Document::with_version("1.7");
    document.reference_table.cross_reference_type = table;
    let file = document.add_object(Stream::new(dictionary! {}, proof[..40].to_vec()));
    let signature = document.add_object(dictionary! {
        "SubFilter" => "ETSI.CAdES.detached",
        "M" => Object::string_literal("D:20261224120304+05'30'"),
        "ByteRange" => [0, 10, 20, 30].map(Object::Integer).to_vec(),
    });
    let root = document.add_object(dictionary! { "EF" => dictionary! { "F" => file }, "DSS" => signature });
    document.trailer.set("Root", root);
    let mut bytes = Vec::new();
    document.save_to(&mut bytes).unwrap();
    bytes
}

#[test]
fn pdf() {
    pdf_loader::LOAD_ON_THIS_THREAD.set(true);
    let target = Target::new("pdf", |pdf| {
        let is_intact = super::verify(pdf, &TrustedCas::default()).status == Status::Intact;
        assert!(is_intact || pdf != SEALED_PDF);
        assert!(!is_intact || pdf.trim_ascii().len() == SEALED_PDF.trim_ascii().len());
        delivery_certificate::read(pdf)
    });
    run(vec![
        target
            .seed(small_pdf(XrefType::CrossReferenceTable))
            .seed(small_pdf(XrefType::CrossReferenceStream))
            .seed(SEALED_PDF)
            .dictionary(b"/Prev 0|/Length 1 0 R|/Type/ObjStm/N 9/First 1|/Filter/FlateDecode|/Encrypt 2 0 R|<<|\n9 0 obj\n")
            .places(&["PDF", "the mail", "the file"])
            .memory(128, 16 << 20)
            .slow(),
    ]);
}

/// Only what follows the seal is mutated.
#[test]
#[ignore = "system, ci, long: slow"]
fn later_revisions() {
    const FILE: &[u8] = include_bytes!("../../../verify-page/test/inputs/seals/ltv.pdf");
    pdf_loader::LOAD_ON_THIS_THREAD.set(true);
    let length = super::verify(FILE, &TrustedCas::default()).sealed_revision.unwrap().end;
    let (sealed, added) = FILE.split_at(length);
    let target = Target::lenient("pdf-revision", move |added| {
        let report = super::verify(&[sealed, added].concat(), &TrustedCas::default());
        assert!(report.sealed_revision.is_none_or(|range| range == (0..length)));
        report.problem.map_or(Ok(()), Err)
    });
    run(vec![target.seed(added).memory(128, 16 << 20).slow()]);
}

/// Each input byte is a document time stamp: by one of four trusted services or an untrusted one, in some year, and
/// complete or not.
#[test]
fn renewals() {
    let root = CertifiedKey::root("Root");
    let services = [6, 12, 18, 24].map(|end| (root.issue_tsa(year(end)), end));
    let untrusted_service = (CertifiedKey::root("Stranger").issue_tsa(year(24)), 24);
    let target = Target::lenient("pdf-renewals", move |bytes| {
        let (mut stamps, mut until, mut has_gap) = (Vec::new(), 6, false);
        for (index, byte) in bytes.iter().take(4).enumerate() {
            let trusted_service = services.get(usize::from(byte % 5));
            let (service, end) = trusted_service.unwrap_or(&untrusted_service);
            let (time, is_complete) = (u64::from(byte / 10).min(*end), byte % 7 != 0);
            stamps.push(service.verified_stamp(year(time), is_complete.then_some(index..index + 1)));
            if trusted_service.is_some() && is_complete {
                has_gap |= time > until;
                until = if has_gap { until } else { until.max(*end) };
            }
        }
        let lifetime = services[0].0.lifetime().with_renewals(&stamps, 0, &[], &root.as_trusted_cas());
        assert_eq!((lifetime.until(), lifetime.gap().is_some()), (year(until), has_gap));
    });
    run(vec![target.seed([51, 117, 173]).seed([54, 71, 52]).longest(64)]);
}
