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
use super::collector::{Collected, Collector};
use super::http::{self, HttpClient};
use super::pdf::{self, UnsignedPdf};
use super::timestamp::{self, TimestampToken};
use super::{Error, Level, Lifetime, PdfSigningKey, Status, TrustedCas, cms, der, x509};
use crate::pki::certificates::CertificateBundle;

/// Room for a time stamp with its certificates, in bytes.
const TIMESTAMP_ROOM: usize = 16 << 10;
/// Room for all of a signature but its certificates and time stamp.
const SIGNATURE_ROOM: usize = 3 << 10;
/// The most signing units that are remembered.
const MAX_UNITS: usize = 16;
/// How long a unit is remembered after its last time stamp.
const UNIT_MEMORY: Duration = Duration::from_secs(7 * 86_400);
/// The same for a unit that can't be validated. It stops all seals until then, but may have been replaced.
const FAILING_UNIT_MEMORY: Duration = Duration::from_secs(600);

/// Seals PDFs with one key. Clones share the HSM session and cached revocation data.
#[derive(Clone)]
pub struct PdfSigner {
    key: PdfSigningKey,
    algorithm: Algorithm,
    /// The seal certificate, and all that were given with it, in DER.
    own: Arc<[u8]>,
    certificates: Arc<[Vec<u8>]>,
    name: String,
    validity: (Timestamp, Timestamp),
    timestamp_url: Option<reqwest::Url>,
    timestamp_policy: Option<Vec<u8>>,
    required: Level,
    collector: Collector,
    /// The time-stamp service's signing units, by their certificates.
    units: Arc<Mutex<BTreeMap<Vec<u8>, Unit>>>,
}

#[derive(Clone)]
struct Unit {
    /// The certificates that may be its issuers.
    known: Arc<[Vec<u8>]>,
    last_used: Instant,
}

/// A sealed PDF, and the level that its seal has reached.
#[non_exhaustive]
pub struct SealedPdf {
    /// The file.
    pub pdf: Vec<u8>,
    /// The level.
    pub level: Level,
    /// What validators will miss, such as an issuer's certificate. Empty at [`Level::LongTerm`].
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

fn unreadable(cause: impl std::fmt::Display) -> Error {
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
        Self::with_certificates(key, x509::read_pem(chain_pem).map_err(unreadable)?)
    }

    /// Like [`PdfSigner::new`], for a file in PEM, DER or PKCS #7. Optional if the key's file had the certificate.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::new`].
    pub fn from_file(key: PdfSigningKey, certificates: Option<&[u8]>) -> Result<Self, Error> {
        let bundle = certificates.map(CertificateBundle::read).transpose().map_err(unreadable)?;
        Self::with_certificates(key, bundle.unwrap_or_default().certificates().to_vec())
    }

    fn with_certificates(key: PdfSigningKey, mut certificates: Vec<Vec<u8>>) -> Result<Self, Error> {
        certificates.extend_from_slice(key.certificates());
        let unusable = |cause: &str| Error::Configuration(format!("cannot sign PDFs: {cause}"));
        let own = certificates
            .iter()
            .filter_map(|der| x509::parse(der))
            .min_by_key(|one| {
                (!key.may_belong_to(one.as_raw()), one.is_ca(), !x509::is_valid_at(one, crate::now()))
            })
            .ok_or_else(|| unusable("the seal certificate is missing"))?;
        let algorithm = x509::public_key(own.as_raw())
            .and_then(|key| Algorithm::of(&key))
            .ok_or_else(|| unusable(&format!("the seal certificate's key is {UNSUPPORTED_KEY}")))?;
        if !x509::may_sign(&own) {
            return Err(unusable("the seal certificate allows neither digitalSignature nor nonRepudiation"));
        }
        if !key.may_belong_to(own.as_raw()) {
            return Err(unusable("the seal certificate does not belong to the key"));
        }
        Ok(Self {
            key,
            algorithm,
            own: own.as_raw().into(),
            certificates: certificates.as_slice().into(),
            name: x509::name(own.subject()),
            validity: x509::validity(&own),
            timestamp_url: None,
            timestamp_policy: None,
            required: Level::Basic,
            collector: Collector::default(),
            units: Arc::default(),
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
        Ok(Self { timestamp_url: Some(url), units: Arc::default(), ..self })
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

    /// Fails instead of making a seal below this level.
    #[must_use]
    pub fn requiring(self, level: Level) -> Self {
        Self { required: level, ..self }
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
        self.trial().await.map(drop)
    }

    /// Seals an empty page, and validates the result offline, trusting the last certificate of each path.
    ///
    /// # Errors
    ///
    /// Those of [`PdfSigner::seal`].
    pub async fn trial(&self) -> Result<SealedPdf, Error> {
        let sealed = self.seal_with_report(pdf::empty()?).await?;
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
        let own = self.collect(&self.own, &self.certificates).await?;
        if let Some(problem) = &own.path_problem {
            return Err(Error::Configuration(format!("cannot sign PDFs: {problem}")));
        }
        let mut units = self.known_units().await?;
        for _ in 0..=MAX_UNITS {
            let (prepared, signature, stamp) = Box::pin(self.sign(pdf, &own, &units)).await?;
            let Some(stamp) = stamp else { return Ok(self.report(prepared.finish(&signature)?, &[&own])) };
            let unit = self.remember(&stamp).await;
            if let Some(used) = units.iter().find(|unit| unit.path.first() == Some(&stamp.signer)) {
                return Ok(self.report(prepared.finish(&signature)?, &[&own, used]));
            }
            let used = self.collect(&stamp.signer, &unit.known).await?;
            if !used.data.has_revocation_data()
                && used.path.iter().all(|der| stamp.certificates.contains(der))
            {
                return Ok(self.report(prepared.finish(&signature)?, &[&own, &used]));
            }
            units.push(used);
            pdf = prepared.into_original();
        }
        Err(Error::Configuration(format!(
            "the time-stamp service signs with more than {MAX_UNITS} certificates"
        )))
    }

    fn report(&self, pdf: Vec<u8>, paths: &[&Collected]) -> SealedPdf {
        let mut gaps: Vec<_> =
            paths.iter().flat_map(|one| one.gaps.iter().chain(&one.path_problem)).cloned().collect();
        gaps.sort();
        gaps.dedup();
        let level = match self.timestamp_url {
            None => Level::Basic,
            Some(_) if self.collector.skips_revocation || !gaps.is_empty() => Level::Timestamped,
            Some(_) => Level::LongTerm,
        };
        SealedPdf {
            pdf,
            level,
            gaps,
            anchors: paths.iter().filter_map(|one| one.path.last()).cloned().collect(),
        }
    }

    /// Fails if the path of `leaf` keeps a seal below the required level.
    async fn collect(&self, leaf: &[u8], known: &[Vec<u8>]) -> Result<Arc<Collected>, Error> {
        let found = self.collector.collect(leaf, known).await?;
        let SealedPdf { level, mut gaps, .. } = self.report(Vec::new(), &[&found]);
        if level < self.required {
            gaps.insert(
                0,
                format!("level {} is required, but the seal would reach only {level}", self.required),
            );
            return Err(Error::Configuration(gaps.join("; ")));
        }
        Ok(found)
    }

    async fn known_units(&self) -> Result<Vec<Arc<Collected>>, Error> {
        self.units.lock().await.retain(|_, unit| unit.last_used.elapsed() < UNIT_MEMORY);
        let (units, mut found) = (self.units.lock().await.clone(), Vec::new());
        for (certificate, unit) in units {
            match self.collect(&certificate, &unit.known).await {
                Ok(collected) => found.push(collected),
                Err(error) if unit.last_used.elapsed() < FAILING_UNIT_MEMORY => return Err(error),
                Err(_) => drop(self.units.lock().await.remove(&certificate)),
            }
        }
        Ok(found)
    }

    async fn remember(&self, stamp: &TimestampToken) -> Unit {
        let known = stamp.certificates.iter().chain(self.certificates.iter()).cloned().collect();
        let (unit, mut units) = (Unit { known, last_used: Instant::now() }, self.units.lock().await);
        units.insert(stamp.signer.clone(), unit.clone());
        if units.len() > MAX_UNITS {
            let oldest = units.values().map(|unit| unit.last_used).min();
            units.retain(|_, unit| Some(unit.last_used) != oldest);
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
        own: &Collected,
        units: &[Arc<Collected>],
    ) -> Result<(UnsignedPdf, Vec<u8>, Option<TimestampToken>), Error> {
        let service = self.collector.http.as_ref().zip(self.timestamp_url.as_ref());
        // The others may be cross-certificates, which lead to further roots.
        let others = self.certificates.iter().filter(|der| !own.path.contains(der));
        let chain: Vec<_> = own.path.iter().chain(others).take(cms::MAX_CERTIFICATES).cloned().collect();
        let room = SIGNATURE_ROOM
            + chain.iter().map(Vec::len).sum::<usize>()
            + service.map_or(0, |_| TIMESTAMP_ROOM);
        let mut data = own.data.clone();
        units.iter().for_each(|unit| data.extend(&unit.data));
        let (data, hash) = (service.map(|_| data), self.algorithm.hash);
        let prepare = move || pdf::prepare(pdf, crate::now(), room, data.as_ref(), hash);
        let prepared =
            spawn_blocking(prepare).await.map_err(|error| Error::Document(error.to_string()))??;

        let content = cms::SignedContent::Detached(prepared.digest.as_ref());
        let unsigned = cms::SignedDataBuilder::new(&chain, self.algorithm, content);
        let signature = self.key.sign(self.algorithm, &self.own, unsigned.attributes()).await?;
        let stamp = match service {
            Some((http, url)) => {
                Some(timestamp::fetch(http, url, self.timestamp_policy.as_deref(), &signature).await?)
            }
            None => None,
        };
        stamp.iter().try_for_each(|stamp| self.check_validity(stamp.time))?;
        let signed = unsigned.finish(&signature, stamp.as_ref().map(|stamp| stamp.token.as_slice()));
        Ok((prepared, signed, stamp))
    }
}
