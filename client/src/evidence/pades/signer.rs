//! Makes seals.
//!
//! Validation data goes into the signed revision, because released verifiers reject anything after it. Only a time
//! stamp tells which of a service's signing units was used. So the signer embeds the data of the units that it has met,
//! and signs again after meeting a new one. It fetches that data first, so that a failure costs no time stamp.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::Timestamp;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::algorithm::{Algorithm, UNSUPPORTED_KEY};
use super::collector::{CollectedPath, Collector};
use super::http::{self, HttpClient};
use super::pdf::{self, UnsignedPdf};
use super::timestamp::{self, TimestampToken};
use super::{Error, Level, Lifetime, PdfSigningKey, Status, TrustedCas, cms, der, x509};
use crate::pki::certificates::CertificateBundle;

/// The space that is reserved for a time stamp with its certificates.
const TIMESTAMP_RESERVED_BYTES: usize = 16 << 10;
/// The space that is reserved for the rest of a signature, without its certificates.
const SIGNATURE_RESERVED_BYTES: usize = 3 << 10;
/// The maximum number of time-stamping units that are remembered.
const MAX_TIMESTAMP_UNITS: usize = 16;
/// How long a unit is remembered after its last time stamp.
const UNIT_RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// The same for a unit that can't be validated. It stops all seals until then, but may have been replaced.
const FAILING_UNIT_RETENTION: Duration = Duration::from_secs(600);

/// Seals PDFs with one key. Clones share the HSM session and cached revocation data.
#[derive(Clone)]
pub struct PdfSigner {
    key: PdfSigningKey,
    algorithm: Algorithm,
    /// The seal certificate, and all that were given with it, in DER.
    seal_certificate: Arc<[u8]>,
    certificates: Arc<[Vec<u8>]>,
    name: String,
    validity: (Timestamp, Timestamp),
    timestamp_url: Option<reqwest::Url>,
    timestamp_policy: Option<Vec<u8>>,
    required_level: Level,
    collector: Collector,
    /// The time-stamp service's signing units, by their certificates.
    timestamp_units: Arc<Mutex<BTreeMap<Vec<u8>, TimestampUnit>>>,
}

/// A time-stamping unit (RFC 3628): one of the keys with which a time-stamp service signs.
#[derive(Clone)]
struct TimestampUnit {
    candidate_issuers: Arc<[Vec<u8>]>,
    last_used_at: Instant,
}

/// A sealed PDF, and the level that its seal has reached.
#[non_exhaustive]
pub struct SealedPdf {
    /// The file.
    pub pdf: Vec<u8>,
    /// The level.
    pub level: Level,
    /// The validation data that is missing, such as an issuer's certificate. Empty at [`Level::LongTerm`].
    pub gaps: Vec<String>,
    /// Where the certification paths end.
    anchors: Vec<Vec<u8>>,
}

impl SealedPdf {
    /// Until when the seal can be validated without a renewal; `None` if the file no longer verifies.
    pub fn lifetime(&self) -> Option<Lifetime> {
        super::verify(&self.pdf, &TrustedCas(self.anchors.clone())).lifetime
    }
}

impl std::fmt::Debug for SealedPdf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SealedPdf")
            .field("level", &self.level)
            .field("gaps", &self.gaps)
            .finish_non_exhaustive()
    }
}

// The URL may contain a password.
impl std::fmt::Debug for PdfSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PdfSigner").field("name", &self.name).field("key", &self.key).finish_non_exhaustive()
    }
}

fn certificate_read_error(cause: impl std::fmt::Display) -> Error {
    Error::Configuration(format!("cannot read the certificate for signing PDFs: {cause}"))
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
        Self::with_certificates(key, x509::read_pem(chain_pem).map_err(certificate_read_error)?)
    }

    /// Like [`PdfSigner::new`], for a file in PEM, DER or PKCS #7. Optional if the key's file had the certificate.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::new`].
    pub fn from_file(key: PdfSigningKey, certificates: Option<&[u8]>) -> Result<Self, Error> {
        let bundle = certificates.map(CertificateBundle::read).transpose().map_err(certificate_read_error)?;
        Self::with_certificates(key, bundle.unwrap_or_default().certificates().to_vec())
    }

    fn with_certificates(key: PdfSigningKey, mut certificates: Vec<Vec<u8>>) -> Result<Self, Error> {
        certificates.extend_from_slice(key.certificates());
        let unusable = |cause: &str| Error::Configuration(format!("cannot sign PDFs: {cause}"));
        let seal_certificate = certificates
            .iter()
            .filter_map(|der| x509::parse(der))
            .min_by_key(|certificate| {
                (
                    !key.may_belong_to(certificate.as_raw()),
                    certificate.is_ca(),
                    !x509::is_valid_at(certificate, crate::now()),
                )
            })
            .ok_or_else(|| unusable("the seal certificate is missing"))?;
        let algorithm = x509::public_key(seal_certificate.as_raw())
            .and_then(|key| Algorithm::of(&key))
            .ok_or_else(|| unusable(&format!("the seal certificate's key is {UNSUPPORTED_KEY}")))?;
        if !x509::may_sign(&seal_certificate) {
            return Err(unusable("the seal certificate allows neither digitalSignature nor nonRepudiation"));
        }
        if !key.may_belong_to(seal_certificate.as_raw()) {
            return Err(unusable("the seal certificate does not belong to the key"));
        }
        Ok(Self {
            key,
            algorithm,
            seal_certificate: seal_certificate.as_raw().into(),
            certificates: certificates.as_slice().into(),
            name: x509::name(seal_certificate.subject()),
            validity: x509::validity(&seal_certificate),
            timestamp_url: None,
            timestamp_policy: None,
            required_level: Level::Basic,
            collector: Collector::default(),
            timestamp_units: Arc::default(),
        })
    }

    /// Time-stamps each seal at this RFC 3161 service, and fetches missing issuers and revocation data. A user name and
    /// password in the URL are sent with Basic authentication.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if it is not an HTTP or HTTPS URL.
    pub fn with_timestamps(mut self, url: &str) -> Result<Self, Error> {
        let invalid =
            || Error::Configuration("the time-stamp service needs an http:// or https:// URL".to_owned());
        let url = http::parse_url(url).ok_or_else(invalid)?;
        self.collector.http = Some(HttpClient::new()?);
        Ok(Self { timestamp_url: Some(url), timestamp_units: Arc::default(), ..self })
    }

    /// Reaches the services of [`PdfSigner::with_timestamps`] directly, whatever proxy the environment names. Call it
    /// after that function. For the gateway's demo.
    #[doc(hidden)]
    pub fn without_proxy(mut self) -> Result<Self, Error> {
        self.collector.http = self.collector.http.map(|_| HttpClient::without_proxy()).transpose()?;
        Ok(self)
    }

    /// Asks the time-stamp service for this policy, such as `0.4.0.2023.1.1`.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if it is not an object identifier.
    pub fn with_timestamp_policy(self, policy: &str) -> Result<Self, Error> {
        let invalid = || {
            Error::Configuration(format!(
                "the time-stamp policy {policy:?} is not an OID such as 0.4.0.2023.1.1"
            ))
        };
        Ok(Self {
            timestamp_policy: Some(der::object_identifier(policy.trim()).ok_or_else(invalid)?),
            ..self
        })
    }

    /// Neither fetches nor embeds revocation data: level B-T at most.
    #[must_use]
    pub fn without_revocation_data(mut self) -> Self {
        self.collector.skips_revocation = true;
        self
    }

    /// Fails instead of making a seal below this PAdES level.
    #[must_use]
    #[doc(hidden)]
    pub fn requiring(self, level: Level) -> Self {
        Self { required_level: level, ..self }
    }

    /// The subject of the seal certificate.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// When the seal certificate expires.
    pub const fn expires(&self) -> Timestamp {
        self.validity.1
    }

    /// Tests the key and the time-stamp and revocation services, by sealing an empty page.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::seal`].
    pub async fn check(&self) -> Result<(), Error> {
        self.trial().await.map(drop)
    }

    /// Seals an empty page, and validates the result offline, trusting the last certificate of each path. Its PAdES
    /// level is checked too, unless validation data is missing (`gaps`).
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::seal`].
    #[doc(hidden)]
    pub async fn trial(&self) -> Result<SealedPdf, Error> {
        let sealed = self.seal_with_report(pdf::blank_document()?).await?;
        let report = super::verify(&sealed.pdf, &TrustedCas(sealed.anchors.clone()));
        if report.status != Status::Trusted || sealed.gaps.is_empty() && report.level < Some(sealed.level) {
            let problem =
                report.problem.unwrap_or_else(|| format!("it lacks data for level {}", sealed.level));
            return Err(Error::Configuration(format!("a trial seal does not validate: {problem}")));
        }
        Ok(sealed)
    }

    /// Seals a PDF that has no form fields, such as a [`Certificate`](crate::delivery_certificate::Certificate).
    ///
    /// # Errors
    ///
    /// Any [`Error`]; see [`Error::is_temporary`]. Each service has 15 seconds to answer.
    pub async fn seal(&self, pdf: Vec<u8>) -> Result<Vec<u8>, Error> {
        Ok(self.seal_with_report(pdf).await?.pdf)
    }

    /// Like [`PdfSigner::seal`], and tells the level that was reached.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::seal`].
    pub async fn seal_with_report(&self, mut pdf: Vec<u8>) -> Result<SealedPdf, Error> {
        self.check_validity(crate::now())?;
        let seal_path = self.collect_validation_data(&self.seal_certificate, &self.certificates).await?;
        if let Some(problem) = &seal_path.path_problem {
            return Err(Error::Configuration(format!("cannot sign PDFs: {problem}")));
        }
        // Validation data must be in the signed revision, but only the time stamp shows which of the service's keys
        // (units) is used. So sign again if a new unit's data has to be embedded.
        let mut unit_paths = self.known_unit_paths().await?;
        for _ in 0..=MAX_TIMESTAMP_UNITS {
            let (prepared, signature, stamp) = Box::pin(self.sign(pdf, &seal_path, &unit_paths)).await?;
            let Some(stamp) = stamp else {
                return Ok(self.to_sealed_pdf(prepared.finish(&signature)?, &[&seal_path]));
            };
            let unit = self.record_unit(&stamp).await;
            if let Some(unit_path) =
                unit_paths.iter().find(|collected| collected.path.first() == Some(&stamp.signer))
            {
                return Ok(self.to_sealed_pdf(prepared.finish(&signature)?, &[&seal_path, unit_path]));
            }
            let unit_path = self.collect_validation_data(&stamp.signer, &unit.candidate_issuers).await?;
            if !unit_path.validation_data.has_revocation_data()
                && unit_path.path.iter().all(|der| stamp.certificates.contains(der))
            {
                return Ok(self.to_sealed_pdf(prepared.finish(&signature)?, &[&seal_path, &unit_path]));
            }
            unit_paths.push(unit_path);
            pdf = prepared.into_original();
        }
        Err(Error::Configuration(format!(
            "the time-stamp service signs with more than {MAX_TIMESTAMP_UNITS} certificates"
        )))
    }

    /// Adds the PAdES level that these certification paths reach, and the validation data that they lack (`gaps`).
    fn to_sealed_pdf(&self, pdf: Vec<u8>, paths: &[&CollectedPath]) -> SealedPdf {
        let mut missing_data: Vec<_> = paths
            .iter()
            .flat_map(|collected| collected.missing_data.iter().chain(&collected.path_problem))
            .cloned()
            .collect();
        missing_data.sort();
        missing_data.dedup();
        let level = match self.timestamp_url {
            None => Level::Basic,
            Some(_) if self.collector.skips_revocation || !missing_data.is_empty() => Level::Timestamped,
            Some(_) => Level::LongTerm,
        };
        SealedPdf {
            pdf,
            level,
            gaps: missing_data,
            anchors: paths.iter().filter_map(|collected| collected.path.last()).cloned().collect(),
        }
    }

    /// Collects the path and the validation data of `leaf`. Fails if they keep a seal below the required level.
    async fn collect_validation_data(
        &self,
        leaf: &[u8],
        candidate_issuers: &[Vec<u8>],
    ) -> Result<Arc<CollectedPath>, Error> {
        let collected = self.collector.collect(leaf, candidate_issuers).await?;
        let SealedPdf { level, gaps: mut missing_data, .. } = self.to_sealed_pdf(Vec::new(), &[&collected]);
        if level < self.required_level {
            missing_data.insert(
                0,
                format!("level {} is required, but the seal would reach only {level}", self.required_level),
            );
            return Err(Error::Configuration(missing_data.join("; ")));
        }
        Ok(collected)
    }

    /// Collects the validation data of the time-stamping units (the service's keys) that were used recently.
    async fn known_unit_paths(&self) -> Result<Vec<Arc<CollectedPath>>, Error> {
        self.timestamp_units.lock().await.retain(|_, unit| unit.last_used_at.elapsed() < UNIT_RETENTION);
        let units = self.timestamp_units.lock().await.clone();
        let mut unit_paths = Vec::new();
        for (certificate, unit) in units {
            match self.collect_validation_data(&certificate, &unit.candidate_issuers).await {
                Ok(collected) => unit_paths.push(collected),
                Err(error) if unit.last_used_at.elapsed() < FAILING_UNIT_RETENTION => return Err(error),
                Err(_) => drop(self.timestamp_units.lock().await.remove(&certificate)),
            }
        }
        Ok(unit_paths)
    }

    /// Records the time-stamping unit (the service's key) that has signed `stamp`, and evicts the least recently used.
    async fn record_unit(&self, stamp: &TimestampToken) -> TimestampUnit {
        let candidate_issuers = stamp.certificates.iter().chain(self.certificates.iter()).cloned().collect();
        let unit = TimestampUnit { candidate_issuers, last_used_at: Instant::now() };
        let mut units = self.timestamp_units.lock().await;
        units.insert(stamp.signer.clone(), unit.clone());
        if units.len() > MAX_TIMESTAMP_UNITS {
            let oldest = units.values().map(|unit| unit.last_used_at).min();
            units.retain(|_, unit| Some(unit.last_used_at) != oldest);
        }
        unit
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

    /// Returns the document with its validation data, its CMS signature, and the time stamp in that.
    async fn sign(
        &self,
        pdf: Vec<u8>,
        seal_path: &CollectedPath,
        timestamp_unit_paths: &[Arc<CollectedPath>],
    ) -> Result<(UnsignedPdf, Vec<u8>, Option<TimestampToken>), Error> {
        let timestamp_service = self.collector.http.as_ref().zip(self.timestamp_url.as_ref());
        // The other certificates may be cross-certificates, which lead to further roots.
        let others = self.certificates.iter().filter(|der| !seal_path.path.contains(der));
        let chain: Vec<_> =
            seal_path.path.iter().chain(others).take(cms::MAX_CERTIFICATES).cloned().collect();
        let signature_capacity = SIGNATURE_RESERVED_BYTES
            + chain.iter().map(Vec::len).sum::<usize>()
            + timestamp_service.map_or(0, |_| TIMESTAMP_RESERVED_BYTES);
        let mut validation_data = seal_path.validation_data.clone();
        timestamp_unit_paths.iter().for_each(|unit| validation_data.extend(&unit.validation_data));
        let (validation_data, hash) = (timestamp_service.map(|_| validation_data), self.algorithm.hash);
        let prepare =
            move || pdf::prepare(pdf, crate::now(), signature_capacity, validation_data.as_ref(), hash);
        let prepared =
            spawn_blocking(prepare).await.map_err(|error| Error::Document(error.to_string()))??;

        let content = cms::SignedContent::Detached(prepared.digest.as_ref());
        let unsigned = cms::SignedDataBuilder::new(&chain, self.algorithm, content);
        let signature =
            self.key.sign(self.algorithm, &self.seal_certificate, unsigned.signed_attributes()).await?;
        let stamp = match timestamp_service {
            Some((http, url)) => {
                Some(timestamp::fetch(http, url, self.timestamp_policy.as_deref(), &signature).await?)
            }
            None => None,
        };
        stamp.iter().try_for_each(|stamp| self.check_validity(stamp.time))?;
        let signed_data = unsigned.finish(&signature, stamp.as_ref().map(|stamp| stamp.token.as_slice()));
        Ok((prepared, signed_data, stamp))
    }
}
