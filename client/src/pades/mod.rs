//! A provider's electronic seal on a certificate: a PAdES signature that PDF readers show.
//!
//! # Specification
//!
//! [`PdfSigner::seal`] appends one incremental update with an invisible signature field (`ETSI.CAdES.detached`,
//! SHA-256, RSA or ECDSA on P-256). PDF/A-3 conformance is preserved.
//!
//! | level | when | adds |
//! |---|---|---|
//! | B-B | always | the signature and the certificate chain |
//! | B-T | [`PdfSigner::with_timestamps`] | an RFC 3161 time stamp of the signature |
//! | B-LT | also, the certificates name an OCSP responder or a CRL | their answers, in the document security store |
//!
//! The store is part of the signed revision, so a seal covers the whole file, and [`verify()`] rejects any later
//! change. The seal is only the provider's statement. The proof inside does not depend on it.

mod cms;
pub(crate) mod der;
#[cfg(test)]
mod fuzzing;
mod generate;
mod http;
mod pdf;
pub(crate) mod pkcs11;
mod revocation;
mod signing_key;
pub mod testing;
mod timestamp;
mod verify;
mod x509;

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::Timestamp;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

pub use generate::{TestCertificate, generate};
pub use signing_key::PdfSigningKey;
pub use verify::{Report, Status, TrustedCas, verify};

use http::HttpClient;
use revocation::ValidationData;
use signing_key::Algorithm;

/// Room for a time stamp with its certificates, in bytes.
const TIMESTAMP_ROOM: usize = 16 << 10;
/// Room for all of a signature but its certificates and time stamp.
const SIGNATURE_ROOM: usize = 3 << 10;
/// How long revocation data is reused, unless it expires earlier.
const REVOCATION_CACHE: Duration = Duration::from_secs(600);

/// Why a document was not sealed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The HSM, the time-stamp service or the CA's revocation service is down or answers wrongly. Retry later.
    #[error("{0}")]
    Unavailable(String),
    /// Key, certificate or URL are wrong, or the certificate is expired or revoked. An operator has to act.
    #[error("{0}")]
    Configuration(String),
    /// The document is not a PDF that can be sealed.
    #[error("the PDF cannot be signed (sealed): {0}")]
    Document(String),
}

impl Error {
    /// Whether the same call may succeed later without any change.
    pub const fn is_temporary(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

/// Seals PDFs with one key. Clones share the HSM session and cached revocation data.
#[derive(Clone)]
pub struct PdfSigner {
    key: PdfSigningKey,
    algorithm: Algorithm,
    /// In DER, the seal certificate first.
    chain: Arc<[Vec<u8>]>,
    name: String,
    validity: (Timestamp, Timestamp),
    timestamps: Option<(HttpClient, reqwest::Url)>,
    embeds_revocation_data: bool,
    cache: Arc<Mutex<Option<Cached>>>,
}

/// Validation data, and until when it is reused.
type Cached = (Instant, Arc<ValidationData>);

// The URL may contain a password.
impl std::fmt::Debug for PdfSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PdfSigner").field("name", &self.name).field("key", &self.key).finish_non_exhaustive()
    }
}

impl PdfSigner {
    /// Creates a signer for `key`. `chain_pem` contains its certificate, and those of its CAs up to the root. Makes no
    /// network request.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if the certificate is unusable, or does not match the key (not checked here for a key
    /// in an HSM).
    pub fn new(key: PdfSigningKey, chain_pem: &str) -> Result<Self, Error> {
        let mut chain = x509::read_pem(chain_pem).map_err(|cause| {
            Error::Configuration(format!("cannot read the certificate for signing PDFs: {cause}"))
        })?;
        chain.sort_by_key(|der| x509::parse(der).is_some_and(|certificate| certificate.is_ca()));
        let unusable = |cause: &str| Error::Configuration(format!("cannot sign PDFs: {cause}"));
        let own = chain
            .first()
            .and_then(|der| x509::parse(der))
            .ok_or_else(|| unusable("the seal certificate is missing"))?;
        let algorithm = Algorithm::of(own.public_key())
            .ok_or_else(|| unusable("the seal certificate has neither an RSA nor a P-256 key"))?;
        if !x509::may_sign(&own) {
            return Err(unusable("the seal certificate allows neither digitalSignature nor nonRepudiation"));
        }
        if key.public_key().is_some_and(|public| *public != *own.public_key().subject_public_key.data) {
            return Err(unusable("the seal certificate does not belong to the key"));
        }
        let (name, validity) = (x509::name(own.subject()), x509::validity(&own));
        let (chain, cache) = (chain.into(), Arc::default());
        Ok(Self {
            key,
            algorithm,
            chain,
            name,
            validity,
            timestamps: None,
            embeds_revocation_data: true,
            cache,
        })
    }

    /// Time-stamps each seal at this RFC 3161 service. A user name and password in the URL are sent with Basic
    /// authentication.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if it is not an HTTP or HTTPS URL.
    pub fn with_timestamps(self, url: &str) -> Result<Self, Error> {
        let invalid =
            || Error::Configuration("the time-stamp service needs an http:// or https:// URL".to_owned());
        let url = http::parse_url(url).ok_or_else(invalid)?;
        Ok(Self { timestamps: Some((HttpClient::new()?, url)), cache: Arc::default(), ..self })
    }

    /// Neither fetches nor embeds revocation data: level B-T at most.
    #[must_use]
    pub fn without_revocation_data(self) -> Self {
        Self { embeds_revocation_data: false, ..self }
    }

    /// The subject of the seal certificate.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// When the seal certificate expires.
    pub const fn expires(&self) -> Timestamp {
        self.validity.1
    }

    /// Tests the key and all services once, without a document.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::seal`].
    pub async fn check(&self) -> Result<(), Error> {
        self.check_validity(crate::now())?;
        self.validation_data().await?;
        self.sign(&[0; 32]).await.map(drop)
    }

    /// Seals a PDF that has no form fields, such as a [`Certificate`](crate::delivery_certificate::Certificate).
    ///
    /// # Errors
    ///
    /// Any [`Error`]; see [`Error::is_temporary`]. Each service has 15 seconds to answer.
    pub async fn seal(&self, pdf: Vec<u8>) -> Result<Vec<u8>, Error> {
        self.check_validity(crate::now())?;
        let data = self.validation_data().await?;
        let room = SIGNATURE_ROOM
            + self.chain.iter().map(Vec::len).sum::<usize>()
            + self.timestamps.as_ref().map_or(0, |_| TIMESTAMP_ROOM);
        let prepare = move || pdf::prepare(pdf, crate::now(), room, data.as_deref());
        let prepared =
            spawn_blocking(prepare).await.map_err(|error| Error::Document(error.to_string()))??;
        let signature = self.sign(prepared.digest.as_ref()).await?;
        prepared.finish(&signature)
    }

    fn check_validity(&self, now: Timestamp) -> Result<(), Error> {
        match self.validity {
            (begin, _) if now < begin => Err(Error::Configuration(format!(
                "the seal certificate (for signing PDFs) is not valid before {begin}"
            ))),
            (_, end) if now > end => Err(Error::Configuration(format!(
                "the seal certificate (for signing PDFs) expired at {end}: renew it"
            ))),
            _ => Ok(()),
        }
    }

    /// The CMS signature of a document with this digest.
    async fn sign(&self, digest: &[u8]) -> Result<Vec<u8>, Error> {
        let unsigned =
            cms::SignedDataBuilder::new(&self.chain, self.algorithm, cms::SignedContent::Detached(digest));
        let signature = self.key.sign(self.algorithm, unsigned.attributes()).await?;
        if !unsigned.is_signed_by_own_key(&signature) {
            return Err(Error::Configuration(
                "the seal certificate (for signing PDFs) does not belong to the key".to_owned(),
            ));
        }
        let Some((http, url)) = &self.timestamps else { return Ok(unsigned.finish(&signature, None)) };
        let stamp = timestamp::fetch(http, url, &signature).await?;
        self.check_validity(stamp.time)?;
        let mut cache = self.cache.lock().await;
        // The service has a new certificate, whose revocation data the next seal needs.
        cache.take_if(|(_, data)| !stamp.certificates.iter().all(|der| data.certificates.contains(der)));
        Ok(unsigned.finish(&signature, Some(&stamp.token)))
    }

    async fn validation_data(&self) -> Result<Option<Arc<ValidationData>>, Error> {
        let Some((http, url)) = self.timestamps.as_ref().filter(|_| self.embeds_revocation_data) else {
            return Ok(None);
        };
        let cached = self.cache.lock().await.clone();
        if let Some((_, data)) = cached.filter(|(until, _)| Instant::now() < *until) {
            return Ok(Some(data));
        }
        // Only a time stamp tells which certificates the service uses.
        let probe = timestamp::fetch(http, url, b"").await?;
        let data =
            Arc::new(revocation::fetch(http, self.chain.iter().cloned().chain(probe.certificates)).await?);
        let left = data
            .next_update
            .map(|time| Duration::from_millis(time.millis().saturating_sub(crate::now().millis())));
        let until = Instant::now() + left.map_or(REVOCATION_CACHE, |left| (left / 2).min(REVOCATION_CACHE));
        *self.cache.lock().await = Some((until, Arc::clone(&data)));
        Ok(Some(data))
    }
}
