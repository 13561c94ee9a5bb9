//! The incremental update that carries a signature (ISO 32000-1 §12.8, ETSI EN 319 142-1).

use std::collections::BTreeSet;
use std::ops::Range;

use fairpost_proto::ids::Timestamp;
use lopdf::{Document, IncrementalDocument, Object, Stream, dictionary};
use ring::digest::Digest;

use super::revocation::ValidationData;
use super::{Error, der};
use crate::pki::signature_scheme::Hash;

/// Stands in the ByteRange until the offsets are known, and is as wide as any of them.
const OFFSET_PLACEHOLDER: i64 = 9_999_999_999;
/// The annotation flags Print, which PDF/A requires, and Locked.
const WIDGET_FLAGS: i64 = 4 | 128;

/// A document that lacks only the signature's bytes.
pub(super) struct UnsignedPdf {
    bytes: Vec<u8>,
    original_length: usize,
    /// The hexadecimal string for the signature, with its brackets.
    signature_range: Range<usize>,
    /// The digest of everything outside `signature_range`.
    pub(super) digest: Digest,
}

/// Appends a signature field with `signature_capacity` bytes for the signature, and the validation data.
pub(super) fn prepare(
    pdf: Vec<u8>,
    time: Timestamp,
    signature_capacity: usize,
    validation_data: Option<&ValidationData>,
    hash: Hash,
) -> Result<UnsignedPdf, Error> {
    let original_length = pdf.len();
    let document_error = |error: lopdf::Error| Error::Document(error.to_string());
    let document = Document::load_mem(&pdf).map_err(document_error)?;
    if document.catalog().map_err(document_error)?.has(b"AcroForm") {
        return Err(Error::Document(
            "cannot add a signature to a PDF that already has a signature or a form".to_owned(),
        ));
    }
    let mut update = IncrementalDocument::create_from(pdf, document);
    add_signature_field(&mut update, time, signature_capacity, validation_data).map_err(document_error)?;
    let mut bytes = Vec::with_capacity(original_length + 4 * signature_capacity);
    update.save_to(&mut bytes).map_err(|error| Error::Document(error.to_string()))?;
    drop(update);

    let find = |pattern: String| {
        let mut windows = bytes.get(original_length..).unwrap_or_default().windows(pattern.len());
        let offset = windows
            .position(|window| window == pattern.as_bytes())
            .map(|position| original_length + position);
        offset
            .map(|offset| offset..offset + pattern.len())
            .ok_or_else(|| Error::Document("the PDF lacks the placeholder for its signature".to_owned()))
    };
    let (signature_range, byte_range_placeholder) = (
        find(format!("({})", "00".repeat(signature_capacity)))?,
        find(format!("{OFFSET_PLACEHOLDER} {OFFSET_PLACEHOLDER} {OFFSET_PLACEHOLDER}"))?,
    );
    bytes.splice(signature_range.clone(), format!("<{}>", "00".repeat(signature_capacity)).into_bytes());
    let text =
        format!("{} {} {}", signature_range.start, signature_range.end, bytes.len() - signature_range.end);
    let width = byte_range_placeholder.len();
    bytes.splice(byte_range_placeholder, format!("{text:width$}").into_bytes());
    let digest = hash.of(&[bytes.get(..signature_range.start), bytes.get(signature_range.end..)]
        .map(Option::unwrap_or_default));
    Ok(UnsignedPdf { bytes, original_length, signature_range, digest })
}

/// A document with one empty page.
pub(super) fn blank_document() -> Result<Vec<u8>, Error> {
    let (mut document, mut bytes) = (Document::with_version("1.7"), Vec::new());
    let (pages, size) = (document.new_object_id(), [0, 0, 595, 842].map(Object::Integer).to_vec());
    let page = document.add_object(dictionary! { "Type" => "Page", "Parent" => pages, "MediaBox" => size });
    document.set_object(pages, dictionary! { "Type" => "Pages", "Kids" => vec![page.into()], "Count" => 1 });
    let catalog = document.add_object(dictionary! { "Type" => "Catalog", "Pages" => pages });
    document.trailer.set("Root", catalog);
    document.reference_table.cross_reference_type = lopdf::xref::XrefType::CrossReferenceTable;
    document.save_to(&mut bytes).map_err(|error| Error::Document(error.to_string()))?;
    Ok(bytes)
}

fn add_signature_field(
    update: &mut IncrementalDocument,
    time: Timestamp,
    signature_capacity: usize,
    validation_data: Option<&ValidationData>,
) -> lopdf::Result<()> {
    let previous = update.get_prev_documents();
    let catalog = previous.trailer.get(b"Root")?.as_reference()?;
    let page = previous.page_iter().next().ok_or(lopdf::Error::PageNumberNotFound(1))?;
    let annotations =
        previous.get_dictionary(page)?.get_deref(b"Annots", previous).and_then(Object::as_array);
    let mut annotations = annotations.cloned().unwrap_or_default();
    update.opt_clone_object_to_new_document(catalog)?;
    update.opt_clone_object_to_new_document(page)?;

    let document = &mut update.new_document;
    let signature = document.add_object(dictionary! {
        "Type" => "Sig",
        "Filter" => "Adobe.PPKLite",
        "SubFilter" => "ETSI.CAdES.detached",
        "M" => Object::string_literal(format!("D:{}Z", der::time_digits(time))),
        "ByteRange" => [0, OFFSET_PLACEHOLDER, OFFSET_PLACEHOLDER, OFFSET_PLACEHOLDER].map(Object::Integer).to_vec(),
        // `prepare` makes it a hexadecimal string, which lopdf would format byte by byte.
        "Contents" => Object::string_literal("00".repeat(signature_capacity)),
    });
    let field = document.add_object(dictionary! {
        "Type" => "Annot",
        "Subtype" => "Widget",
        "FT" => "Sig",
        "T" => Object::string_literal("Seal"),
        "V" => signature,
        "P" => page,
        "F" => WIDGET_FLAGS,
        "Rect" => vec![Object::Integer(0); 4],
    });
    annotations.push(field.into());
    document.get_dictionary_mut(page)?.set("Annots", annotations);
    if let Some(data) = validation_data {
        let mut security_store = dictionary! { "Type" => "DSS" };
        for (key, entries) in
            [("Certs", &data.certificates), ("OCSPs", &data.ocsp_responses), ("CRLs", &data.crls)]
        {
            if !entries.is_empty() {
                security_store.set(key, add_streams(document, entries));
            }
        }
        let security_store = document.add_object(security_store);
        document.get_dictionary_mut(catalog)?.set("DSS", security_store);
    }
    let catalog = document.get_dictionary_mut(catalog)?;
    catalog.set("AcroForm", dictionary! { "Fields" => vec![field.into()], "SigFlags" => 3 });
    catalog.set(
        "Extensions",
        dictionary! { "ESIC" => dictionary! { "BaseVersion" => "1.7", "ExtensionLevel" => 2 } },
    );
    Ok(())
}

fn add_streams(document: &mut Document, entries: &BTreeSet<Vec<u8>>) -> Vec<Object> {
    entries.iter().map(|der| document.add_object(Stream::new(dictionary! {}, der.clone())).into()).collect()
}

impl UnsignedPdf {
    pub(super) fn into_original(mut self) -> Vec<u8> {
        self.bytes.truncate(self.original_length);
        self.bytes
    }

    pub(super) fn finish(mut self, signature: &[u8]) -> Result<Vec<u8>, Error> {
        let (digits, start) = (hex::encode(signature), self.signature_range.start + 1);
        if digits.len() > self.signature_range.len() - 2 {
            return Err(Error::Configuration(format!(
                "the signature with its time stamp is too long for the space reserved in the PDF: {} bytes",
                signature.len()
            )));
        }
        self.bytes.splice(start..start + digits.len(), digits.into_bytes());
        Ok(self.bytes)
    }
}
