//! X.509 certificates as CAs deliver them: in PEM, DER or PKCS #7, in any order, possibly with unrelated ones.
//!
//! Windows' CAs save `.cer` (DER or PEM) and `.p7b` (PKCS #7), others send PEM with text between the blocks, or a whole
//! bundle. All of these are accepted. The owner's certificate is found by its key, and its chain by names and
//! signatures: [`Identity::certify`](crate::Identity::certify).

pub(crate) mod asn1;
pub(crate) mod fields;
mod file_type_detection;
pub(crate) mod path;
pub(crate) mod summary;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_proto::armor;

pub(crate) use asn1::addresses;
use file_type_detection::FileContents;
pub use file_type_detection::UnexpectedContent;
pub use summary::CertificateSummary;

use crate::files::pem;
use crate::messages::file_import;

/// The maximum file size, in bytes.
pub const MAX_BYTES: usize = 4 * 1024 * 1024;

/// Why a certificate or certificate request can't be read from a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file exceeds the size limit.
    #[error(
        "the file has more than {MAX_BYTES} bytes, too many for certificates: leave only those that are needed"
    )]
    TooLarge,
    /// The file contains no certificate.
    #[error("expected a certificate: {found}")]
    NoCertificate {
        /// What it contains instead.
        found: UnexpectedContent,
    },
    /// The file contains no certificate request.
    #[error("no certificate request was found: {found}")]
    NoRequest {
        /// What it contains instead.
        found: UnexpectedContent,
    },
    /// The file contains several requests.
    #[error("expected one certificate request, found {found}: leave only the one that you mean")]
    SeveralRequests {
        /// How many.
        found: usize,
    },
    /// The file can't be searched, for example because it is a zip archive or an encrypted mail. The message names the
    /// format, and says what to do.
    #[error("{0}")]
    Closed(String),
    /// A PEM block is truncated or damaged.
    #[error("{0}. Save the file again from its source")]
    Damaged(pem::Error),
}

/// The certificates in a file, without duplicates.
#[derive(Clone, Debug, Default)]
pub struct CertificateBundle {
    certificates: Vec<Vec<u8>>,
}

impl CertificateBundle {
    /// Reads all certificates in a file, in any of the formats that CAs send.
    ///
    /// # Errors
    ///
    /// [`Error::NoCertificate`] says what the file contains instead.
    pub fn read(file: &[u8]) -> Result<Self, Error> {
        let (contents, pem_error) = read(file)?;
        if contents.certificates.is_empty() {
            let found = if contents.requests.is_empty() {
                first_or_unknown(&contents.other_kinds)
            } else {
                UnexpectedContent::Request
            };
            return Err(pem_error.map_or(Error::NoCertificate { found }, Error::Damaged));
        }
        let mut bundle = Self::default();
        bundle.add(contents.certificates);
        Ok(bundle)
    }

    /// Adds the certificates of another file.
    pub fn extend(&mut self, other: Self) {
        self.add(other.certificates);
    }

    /// The certificates in DER, in their original order.
    pub fn certificates(&self) -> &[Vec<u8>] {
        &self.certificates
    }

    fn add(&mut self, certificates: Vec<Vec<u8>>) {
        let mut seen_certificates: std::collections::HashSet<Vec<u8>> =
            self.certificates.iter().cloned().collect();
        self.certificates
            .extend(certificates.into_iter().filter(|der| seen_certificates.insert(der.clone())));
    }
}

/// Reads a file's only certificate request (PKCS #10). Returns it in PEM.
///
/// # Errors
///
/// [`Error::NoRequest`] says what the file contains instead.
pub fn read_request(file: &[u8]) -> Result<String, Error> {
    let (mut contents, pem_error) = read(file)?;
    contents.requests.sort_unstable();
    contents.requests.dedup();
    match contents.requests.as_slice() {
        [request] => Ok(armor::encode("CERTIFICATE REQUEST", request)),
        [] => {
            let other_content = first_or_unknown(&contents.other_kinds);
            let found =
                if contents.certificates.is_empty() { other_content } else { UnexpectedContent::Certificate };
            Err(pem_error.map_or(Error::NoRequest { found }, Error::Damaged))
        }
        several => Err(Error::SeveralRequests { found: several.len() }),
    }
}

/// The first certificate revocation list (CRL) in a file, in DER, if there is one.
pub fn read_revocation_list(file: &[u8]) -> Option<Vec<u8>> {
    let (contents, _) = read(file).ok()?;
    contents.revocation_lists.into_iter().next()
}

fn first_or_unknown(others: &[UnexpectedContent]) -> UnexpectedContent {
    others.first().copied().unwrap_or(UnexpectedContent::Unknown)
}

/// Returns everything found in a file or a saved mail's decoded parts, and the error of a damaged PEM block, if any.
/// [`Error::Closed`] means that the file can't be searched.
fn read(file: &[u8]) -> Result<(FileContents, Option<pem::Error>), Error> {
    if file.len() > MAX_BYTES {
        return Err(Error::TooLarge);
    }
    let (mut contents, mut pem_error) = (FileContents::default(), None);
    // A file that can't be searched, such as PKCS #12, may still be recognized by its own bytes.
    contents.add(file);
    let search_result = file_import::pieces(file, |part| {
        contents.add(&part.bytes);
        let text = part.text();
        for (label, bytes) in armor::labelled(&text) {
            match label.as_str() {
                armor::CARD => contents.other_kinds.push(UnexpectedContent::Card),
                armor::TRUST => contents.other_kinds.push(UnexpectedContent::Trust),
                _ => contents.add(&bytes),
            }
        }
        // Some CAs' websites omit the BEGIN and END lines. In base64, any BER sequence of a certificate's size begins
        // with "MI".
        if text.trim_start().starts_with("MI") {
            let bytes = STANDARD.decode(armor::digits(&text).collect::<String>());
            contents.add(&bytes.unwrap_or_default());
        }
        match pem::parse(&text) {
            // A password-protected key has header lines in its block, so this is no damage.
            Err(pem::Error::Base64 { label }) if label.ends_with("PRIVATE KEY") => {
                contents.other_kinds.push(UnexpectedContent::PrivateKey);
            }
            parsed => pem_error = pem_error.take().or(parsed.err()),
        }
    });
    match search_result {
        Err(problem) if contents.is_empty() => Err(Error::Closed(problem.to_string())),
        _ => Ok((contents, pem_error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocation_lists_are_read_as_people_save_them() {
        // The list is larger than a cluster accepts. Reading it must succeed, so that the caller can report that.
        let value = |tag: u8, content: &[u8]| {
            let length = u32::try_from(content.len()).unwrap().to_be_bytes();
            [&[tag, 0x84][..], &length, content].concat()
        };
        let (algorithm, time) = (value(0x30, &[]), value(0x17, b"260601000000Z"));
        let signed = [value(2, &[1]), algorithm.clone(), value(0x30, &[]), time, value(0x30, &[0; 70_000])];
        let list = value(0x30, &[value(0x30, &signed.concat()), algorithm, value(3, &[0; 65])].concat());
        let text = armor::encode("X509 CRL", &list);
        let quoted: String = text.lines().map(|line| format!("> {line}\r\n")).collect();
        for file in [&list[..], text.as_bytes(), quoted.as_bytes(), format!("\u{feff}{text}").as_bytes()] {
            assert_eq!(read_revocation_list(file).as_ref(), Some(&list));
        }
        assert_eq!(read_revocation_list(b"no list"), None);
    }
}
