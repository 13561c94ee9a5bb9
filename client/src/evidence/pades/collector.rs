//! Fetches and caches what validates a certificate: its missing issuers, and the revocation data of its path.
//!
//! A revocation service that fails is an error, since it may hide a revocation. What a CA does not provide, or provides
//! in a form that validators reject, is a *gap*: it lowers the seal's level, and is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost_proto::ids::{Span, Timestamp};
use reqwest::Url;

use super::http::{self, HttpClient};
use super::revocation::{self, Answer, ValidationData};
use super::x509::{self, Service};
use super::{Error, path};
use crate::pki::certificates::CertificateBundle;

/// How long a result is reused, unless its data expires earlier.
const CACHE_TIME: Span = Span::from_seconds(600);

/// What was found for one certificate.
pub(super) struct Collected {
    /// From the certificate towards its root.
    pub(super) path: Vec<Vec<u8>>,
    pub(super) data: ValidationData,
    pub(super) gaps: Vec<String>,
    /// Why the path does not validate, as far as it is known.
    pub(super) path_problem: Option<String>,
    reused_until: Timestamp,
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
    results: BTreeMap<(Vec<u8>, bool, bool), Arc<Collected>>,
    issuers: BTreeSet<Vec<u8>>,
    /// Remembered, so that an older answer can't make a certificate good again.
    revoked: BTreeSet<Vec<u8>>,
}

impl Collector {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `known` may contain the issuers of `leaf`.
    pub(super) async fn collect(&self, leaf: &[u8], known: &[Vec<u8>]) -> Result<Arc<Collected>, Error> {
        let key = (leaf.to_vec(), self.http.is_some(), self.skips_revocation);
        self.state().results.retain(|_, found| crate::now() < found.reused_until);
        let cached = self.state().results.get(&key).cloned();
        let found = match cached {
            Some(found) => found,
            None => Arc::new(Box::pin(self.fetch(leaf, known)).await?),
        };
        found.path.iter().try_for_each(|certificate| self.ensure_not_revoked(certificate))?;
        self.state().results.insert(key, Arc::clone(&found));
        Ok(found)
    }

    fn ensure_not_revoked(&self, certificate: &[u8]) -> Result<(), Error> {
        if self.state().revoked.contains(certificate) {
            return Err(Error::Configuration(format!("{} is revoked", x509::describe(certificate))));
        }
        Ok(())
    }

    async fn fetch(&self, leaf: &[u8], known: &[Vec<u8>]) -> Result<Collected, Error> {
        let mut found = Collected {
            path: vec![leaf.to_vec()],
            data: ValidationData::default(),
            gaps: Vec::new(),
            path_problem: None,
            reused_until: crate::now().plus(CACHE_TIME),
        };
        let mut last = leaf.to_vec();
        while !x509::is_root(&last) {
            let issuer = self.issuer(&last, known).await.map_err(|gap| found.gaps.push(gap)).ok();
            if let Some(http) = self.http.as_ref().filter(|_| !self.skips_revocation) {
                let status = self.add_status(http, &last, issuer.as_deref(), false, &mut found).await;
                self.ensure_not_revoked(&last)?;
                found.gaps.extend(status?.filter(|_| issuer.is_some()));
            }
            let Some(issuer) = issuer else { break };
            if found.path.contains(&issuer) || found.path.len() == path::MAX_LENGTH {
                found.gaps.push(format!("the issuers of {} lead to no root", x509::describe(leaf)));
                break;
            }
            found.path.push(issuer.clone());
            last = issuer;
        }
        let others: Vec<_> = found.path.iter().map(Vec::as_slice).collect();
        found.path_problem = path::validate(leaf, &others, &[last], crate::now())
            .err()
            .map(|error| format!("validators would reject {}: {error}", x509::describe(leaf)));
        found.data.certificates.extend(found.path.iter().cloned());
        Ok(found)
    }

    /// The error is a gap.
    async fn issuer(&self, certificate: &[u8], known: &[Vec<u8>]) -> Result<Vec<u8>, String> {
        let present = path::issuer(certificate, known.iter().chain(&self.state().issuers));
        if let Some(issuer) = present {
            return Ok(issuer);
        }
        let mut cause = String::new();
        for url in x509::urls(certificate, Service::Issuers) {
            let Some(http) = &self.http else { break };
            match http.fetch(Service::Issuers.name(), &url, None).await {
                Ok(file) => {
                    let bundle = CertificateBundle::read(&file).unwrap_or_default();
                    if let Some(issuer) = path::issuer(certificate, bundle.certificates()) {
                        // A PKCS #7 file may have the rest of the path too.
                        let others = bundle.certificates().iter().take(path::MAX_LENGTH);
                        self.state().issuers.extend(others.chain([&issuer]).cloned());
                        return Ok(issuer);
                    }
                    cause = format!(" ({} does not have it)", http::describe(Service::Issuers.name(), &url));
                }
                Err(error) => cause = format!(" ({error})"),
            }
        }
        let name = x509::parse(certificate).map(|one| x509::name(one.issuer())).unwrap_or_default();
        Err(format!(
            "the certificate of the CA {name}, which issued {}, is missing{cause}: add it to the seal's \
             certificate file",
            x509::describe(certificate)
        ))
    }

    /// Adds the first answer that validators accept, or returns a gap. OCSP comes first, since CRLs can be large.
    async fn add_status(
        &self,
        http: &HttpClient,
        certificate: &[u8],
        issuer: Option<&[u8]>,
        is_responder: bool,
        found: &mut Collected,
    ) -> Result<Option<String>, Error> {
        let (name, mut gap, mut errors) = (x509::describe(certificate), None, Vec::new());
        // An OCSP request needs the issuer's key.
        let services: &[_] = if issuer.is_some() { &[Service::Ocsp, Service::Crl] } else { &[Service::Crl] };
        for &service in services {
            for url in x509::urls(certificate, service) {
                let asked = ask(http, service, &url, certificate, issuer).await;
                let Ok((answer, bytes)) = asked.map_err(|error| errors.push(error)) else { continue };
                if answer.is_revoked {
                    self.state().revoked.insert(certificate.to_vec());
                }
                self.ensure_not_revoked(certificate)?;
                let mut flaw = answer.flaw(crate::now());
                if let (None, Some(responder)) = (&flaw, answer.unchecked_responder())
                    && (is_responder
                        || !matches!(
                            Box::pin(self.add_status(http, responder, issuer, true, found)).await,
                            Ok(None)
                        ))
                {
                    flaw = Some(
                        "its own certificate has neither ocsp-nocheck nor a good revocation status"
                            .to_owned(),
                    );
                }
                let Some(flaw) = flaw else {
                    found.add(service, answer, bytes);
                    return Ok(None);
                };
                gap =
                    Some(format!("{} is unusable for {name}: {flaw}", http::describe(service.name(), &url)));
            }
        }
        // If any source may recover, so may the seal.
        match (gap, errors.into_iter().min_by_key(|error| !error.is_temporary())) {
            (Some(gap), _) => Ok(Some(gap)),
            (None, Some(error)) => Err(error.reworded(|cause| {
                format!(
                    "{cause}. To seal without revocation data, choose level B-T (`--no-revocation-data`, or the \
                     gateway's `seal.level`)"
                )
            })),
            (None, None) if x509::needs_no_status(certificate) => Ok(None),
            (None, None) => Ok(Some(format!("{name} names no OCSP responder or CRL with an HTTP URL"))),
        }
    }
}

impl Collected {
    fn add(&mut self, service: Service, answer: Answer, bytes: Vec<u8>) {
        let now = crate::now();
        let half = Span::from_millis(answer.expires().millis().saturating_sub(now.millis()) / 2);
        self.reused_until = self.reused_until.min(now.plus(half));
        self.data.certificates.extend(answer.responder);
        if service == Service::Ocsp { &mut self.data.ocsp_responses } else { &mut self.data.crls }
            .insert(bytes);
    }
}

async fn ask(
    http: &HttpClient,
    service: Service,
    url: &Url,
    certificate: &[u8],
    issuer: Option<&[u8]>,
) -> Result<(Answer, Vec<u8>), Error> {
    let (answer, bytes) = if let (Service::Ocsp, Some(issuer)) = (service, issuer) {
        let request = ("application/ocsp-request", revocation::ocsp_request(certificate, issuer));
        let bytes = http.fetch(service.name(), url, Some(request)).await?;
        (revocation::read_ocsp(&bytes, certificate, issuer), bytes)
    } else {
        let bytes = http.fetch(service.name(), url, None).await?;
        let bytes = crate::armor::decode("X509 CRL", std::str::from_utf8(&bytes).unwrap_or_default())
            .unwrap_or(bytes);
        (revocation::read_crl(&bytes, certificate, issuer), bytes)
    };
    let current = answer.and_then(|answer| match answer.next_update {
        Some(time) if time <= crate::now() && !answer.is_revoked => {
            Err(Error::Unavailable(format!("its answer expired at {time}")))
        }
        _ => Ok((answer, bytes)),
    });
    let (service, name) = (http::describe(service.name(), url), x509::describe(certificate));
    current.map_err(|error| {
        error.reworded(|cause| {
            format!("{service} gave no valid, current revocation status for {name}: {cause}")
        })
    })
}
