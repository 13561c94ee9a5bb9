//! Fetches and caches what validates a certificate: its missing issuers, and the revocation data of its path.
//!
//! A revocation service that fails is an error, since it may hide a revocation. What a CA does not provide, or provides
//! in a form that validators reject, is a *gap*: it lowers the seal's level, and is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost_proto::ids::{Span, Timestamp};
use reqwest::Url;

use super::http::{self, HttpClient};
use super::revocation::{self, RevocationStatus, ValidationData};
use super::x509::{self, Service};
use super::{Error, path};
use crate::pki::certificates::CertificateBundle;

/// How long a result is reused, unless its data expires earlier.
const CACHE_TTL: Span = Span::from_seconds(600);

/// A certificate's path, with the data that validates it.
pub(super) struct CollectedPath {
    /// From the certificate towards its root.
    pub(super) path: Vec<Vec<u8>>,
    pub(super) validation_data: ValidationData,
    /// Descriptions of the validation data that is missing or unusable.
    pub(super) missing_data: Vec<String>,
    /// Why the path does not validate, as far as it is known.
    pub(super) path_problem: Option<String>,
    cached_until: Timestamp,
}

/// Clones share what they have learned.
#[derive(Clone, Default)]
pub(super) struct Collector {
    /// Without it, nothing is fetched.
    pub(super) http: Option<HttpClient>,
    pub(super) skips_revocation: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// By certificate, and by whether issuers and revocation data were fetched.
    cached_paths: BTreeMap<(Vec<u8>, bool, bool), Arc<CollectedPath>>,
    downloaded_issuers: BTreeSet<Vec<u8>>,
    /// Remembered, so that an older answer can't make a certificate good again.
    revoked_certificates: BTreeSet<Vec<u8>>,
}

impl Collector {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the path and the validation data of `leaf`, from the cache if possible.
    pub(super) async fn collect(
        &self,
        leaf: &[u8],
        candidate_issuers: &[Vec<u8>],
    ) -> Result<Arc<CollectedPath>, Error> {
        let key = (leaf.to_vec(), self.http.is_some(), self.skips_revocation);
        self.state().cached_paths.retain(|_, collected| crate::now() < collected.cached_until);
        let cached = self.state().cached_paths.get(&key).cloned();
        let collected = match cached {
            Some(collected) => collected,
            None => Arc::new(Box::pin(self.fetch(leaf, candidate_issuers)).await?),
        };
        collected.path.iter().try_for_each(|certificate| self.ensure_not_revoked(certificate))?;
        self.state().cached_paths.insert(key, Arc::clone(&collected));
        Ok(collected)
    }

    fn ensure_not_revoked(&self, certificate: &[u8]) -> Result<(), Error> {
        if self.state().revoked_certificates.contains(certificate) {
            return Err(Error::Configuration(format!("{} is revoked", x509::describe(certificate))));
        }
        Ok(())
    }

    async fn fetch(&self, leaf: &[u8], candidate_issuers: &[Vec<u8>]) -> Result<CollectedPath, Error> {
        let mut collected = CollectedPath {
            path: vec![leaf.to_vec()],
            validation_data: ValidationData::default(),
            missing_data: Vec::new(),
            path_problem: None,
            cached_until: crate::now().plus(CACHE_TTL),
        };
        let mut current = leaf.to_vec();
        while !x509::is_root(&current) {
            let issuer = self
                .find_issuer(&current, candidate_issuers)
                .await
                .map_err(|problem| collected.missing_data.push(problem))
                .ok();
            if let Some(http) = self.http.as_ref().filter(|_| !self.skips_revocation) {
                let unusable_reason = self
                    .add_revocation_status(http, &current, issuer.as_deref(), false, &mut collected)
                    .await;
                self.ensure_not_revoked(&current)?;
                collected.missing_data.extend(unusable_reason?.filter(|_| issuer.is_some()));
            }
            let Some(issuer) = issuer else { break };
            if collected.path.contains(&issuer) || collected.path.len() == path::MAX_LENGTH {
                collected
                    .missing_data
                    .push(format!("the issuers of {} lead to no root", x509::describe(leaf)));
                break;
            }
            collected.path.push(issuer.clone());
            current = issuer;
        }
        let intermediates: Vec<_> = collected.path.iter().map(Vec::as_slice).collect();
        collected.path_problem = path::validate(leaf, &intermediates, &[current], crate::now())
            .err()
            .map(|error| format!("validators would reject {}: {error}", x509::describe(leaf)));
        collected.validation_data.certificates.extend(collected.path.iter().cloned());
        Ok(collected)
    }

    /// Finds or downloads the issuer of `certificate`. The error says what is missing; it only lowers the seal's PAdES
    /// level.
    async fn find_issuer(
        &self,
        certificate: &[u8],
        candidate_issuers: &[Vec<u8>],
    ) -> Result<Vec<u8>, String> {
        let local_issuer =
            path::find_issuer(certificate, candidate_issuers.iter().chain(&self.state().downloaded_issuers));
        if let Some(issuer) = local_issuer {
            return Ok(issuer);
        }
        let mut cause = String::new();
        for url in x509::urls(certificate, Service::Issuers) {
            let Some(http) = &self.http else { break };
            match http.fetch(Service::Issuers.name(), &url, None).await {
                Ok(file) => {
                    let bundle = CertificateBundle::read(&file).unwrap_or_default();
                    if let Some(issuer) = path::find_issuer(certificate, bundle.certificates()) {
                        // A PKCS #7 file may have the rest of the path too.
                        let others = bundle.certificates().iter().take(path::MAX_LENGTH);
                        self.state().downloaded_issuers.extend(others.chain([&issuer]).cloned());
                        return Ok(issuer);
                    }
                    cause = format!(" ({} does not have it)", http::describe(Service::Issuers.name(), &url));
                }
                Err(error) => cause = format!(" ({error})"),
            }
        }
        let name = x509::parse(certificate).map(|parsed| x509::name(parsed.issuer())).unwrap_or_default();
        Err(format!(
            "the certificate of the CA {name}, which issued {}, is missing{cause}: add it to the seal's \
             certificate file",
            x509::describe(certificate)
        ))
    }

    /// Adds the first revocation status that validators accept, or returns why there is none. OCSP comes first, since
    /// CRLs can be large.
    async fn add_revocation_status(
        &self,
        http: &HttpClient,
        certificate: &[u8],
        issuer: Option<&[u8]>,
        is_ocsp_responder: bool,
        collected: &mut CollectedPath,
    ) -> Result<Option<String>, Error> {
        let name = x509::describe(certificate);
        let mut unusable_reason = None;
        let mut errors = Vec::new();
        // An OCSP request needs the issuer's key.
        let services: &[_] = if issuer.is_some() { &[Service::Ocsp, Service::Crl] } else { &[Service::Crl] };
        for &service in services {
            for url in x509::urls(certificate, service) {
                let result = fetch_revocation_status(http, service, &url, certificate, issuer).await;
                let Ok((status, bytes)) = result.map_err(|error| errors.push(error)) else { continue };
                if status.is_revoked {
                    self.state().revoked_certificates.insert(certificate.to_vec());
                }
                self.ensure_not_revoked(certificate)?;
                let mut rejection_reason = status.rejection_reason(crate::now());
                if let (None, Some(responder)) = (&rejection_reason, status.responder_needing_status())
                    && (is_ocsp_responder
                        || !matches!(
                            Box::pin(self.add_revocation_status(http, responder, issuer, true, collected))
                                .await,
                            Ok(None)
                        ))
                {
                    rejection_reason = Some(
                        "its own certificate has neither ocsp-nocheck nor a good revocation status"
                            .to_owned(),
                    );
                }
                let Some(rejection_reason) = rejection_reason else {
                    collected.add_revocation_data(service, status, bytes);
                    return Ok(None);
                };
                unusable_reason = Some(format!(
                    "{} is unusable for {name}: {rejection_reason}",
                    http::describe(service.name(), &url)
                ));
            }
        }
        // Prefer a temporary error: if any source may recover, a retry may succeed.
        match (unusable_reason, errors.into_iter().min_by_key(|error| !error.is_temporary())) {
            (Some(unusable_reason), _) => Ok(Some(unusable_reason)),
            (None, Some(error)) => Err(error.map_message(|cause| {
                format!(
                    "{cause}. To seal without revocation data, choose level B-T (`--no-revocation-data`, or the \
                     gateway's `seal.level`)"
                )
            })),
            (None, None) if x509::has_ocsp_no_check(certificate) => Ok(None),
            (None, None) => Ok(Some(format!("{name} names no OCSP responder or CRL with an HTTP URL"))),
        }
    }
}

impl CollectedPath {
    fn add_revocation_data(&mut self, service: Service, status: RevocationStatus, bytes: Vec<u8>) {
        let now = crate::now();
        let half_remaining_validity =
            Span::from_millis(status.expires().millis().saturating_sub(now.millis()) / 2);
        self.cached_until = self.cached_until.min(now.plus(half_remaining_validity));
        self.validation_data.certificates.extend(status.responder);
        if service == Service::Ocsp {
            &mut self.validation_data.ocsp_responses
        } else {
            &mut self.validation_data.crls
        }
        .insert(bytes);
    }
}

async fn fetch_revocation_status(
    http: &HttpClient,
    service: Service,
    url: &Url,
    certificate: &[u8],
    issuer: Option<&[u8]>,
) -> Result<(RevocationStatus, Vec<u8>), Error> {
    let (status, bytes) = if let (Service::Ocsp, Some(issuer)) = (service, issuer) {
        let request = ("application/ocsp-request", revocation::ocsp_request(certificate, issuer));
        let bytes = http.fetch(service.name(), url, Some(request)).await?;
        (revocation::read_ocsp(&bytes, certificate, issuer), bytes)
    } else {
        let bytes = http.fetch(service.name(), url, None).await?;
        let bytes =
            fairpost_proto::armor::decode("X509 CRL", std::str::from_utf8(&bytes).unwrap_or_default())
                .unwrap_or(bytes);
        (revocation::read_crl(&bytes, certificate, issuer), bytes)
    };
    let unexpired = status.and_then(|status| match status.next_update {
        Some(time) if time <= crate::now() && !status.is_revoked => {
            Err(Error::Unavailable(format!("its answer expired at {time}")))
        }
        _ => Ok((status, bytes)),
    });
    let (service, name) = (http::describe(service.name(), url), x509::describe(certificate));
    unexpired.map_err(|error| {
        error.map_message(|cause| {
            format!("{service} gave no valid, current revocation status for {name}: {cause}")
        })
    })
}
