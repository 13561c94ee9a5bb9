//! Authenticates callers: maps a TLS client certificate to a member, operator or auditor of the view.
//!
//! # Relies on
//!
//! The TLS handshake has proved that the caller has the certificate's private key ([`fairpost_api::tls`]).
//!
//! # Guarantees
//!
//! A certificate is accepted for a member or operator only if that identity key signed its binding:
//! [`Authenticator::member`], [`Authenticator::operator_or_member`], [`Authenticator::caller`],
//! [`Authenticator::require_operator`].
//!
//! An auditor changes nothing, and reads personal data only with the consent of this server's owner:
//! [`Authenticator::auditor`] (test `an_auditor_key_only_reads`).

use std::sync::Arc;

use arc_swap::ArcSwap;
use ed25519_dalek::VerifyingKey;
use fairpost_api::tls::{ConnectInfo, PeerCertificate};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::KeyId;
use tonic::codegen::http;
use tonic::{Request, Status};

/// Identifies members and operators by their TLS client certificates.
#[derive(Clone)]
pub struct Authenticator {
    roster: Arc<ArcSwap<Roster>>,
    /// The auditors that may read personal data.
    evidence_readers: Arc<[KeyId]>,
}

/// What a call that changes nothing reveals.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    Status,
    /// Addresses, or signed messages and certificates that can contain them.
    PersonalData,
}

struct Roster {
    members: Vec<(KeyId, VerifyingKey)>,
    operators: Vec<(KeyId, VerifyingKey)>,
    auditors: Vec<(KeyId, VerifyingKey)>,
    /// Where these keys are listed, such as "epoch 3", for error messages.
    source_name: String,
}

impl Roster {
    fn new(members: &[Member], operators: &[VerifyingKey], source_name: String) -> Self {
        Self {
            members: members.iter().map(|member| (member.key_id(), member.identity)).collect(),
            operators: operators.iter().map(|key| (cert_chain::key_id(key), *key)).collect(),
            auditors: Vec::new(),
            source_name,
        }
    }

    fn of_view(members: &[Member], view: &View) -> Self {
        let config = view.constitution();
        let mut roster = Self::new(members, &config.operators, format!("epoch {}", view.epoch()));
        // A key that has another role too keeps that role's rights.
        let auditors = config.auditors.iter().map(|key| (cert_chain::key_id(key), *key));
        roster.auditors = auditors
            .filter(|(id, _)| roster.operator(*id).is_none() && roster.member(*id).is_none())
            .collect();
        roster
    }

    fn auditor(&self, key_id: KeyId) -> Option<VerifyingKey> {
        self.auditors.iter().find(|(key, _)| *key == key_id).map(|(_, identity)| *identity)
    }

    /// A suffix for the error message if the rejected key is an auditor's.
    fn auditor_hint(&self, key: KeyId) -> &'static str {
        if self.auditor(key).is_some() { ": it is an auditor's key, which is read-only" } else { "" }
    }

    fn member(&self, key_id: KeyId) -> Option<(u16, VerifyingKey)> {
        let index = self.members.iter().position(|(key, _)| *key == key_id)?;
        Some((u16::try_from(index).ok()?, self.members.get(index)?.1))
    }

    fn operator(&self, key_id: KeyId) -> Option<VerifyingKey> {
        self.operators.iter().find(|(key, _)| *key == key_id).map(|(_, identity)| *identity)
    }
}

impl Authenticator {
    pub fn new(view: &View) -> Self {
        Self::from_roster(Roster::of_view(view.members(), view))
    }

    fn from_roster(roster: Roster) -> Self {
        Self { roster: Arc::new(ArcSwap::from_pointee(roster)), evidence_readers: Arc::default() }
    }

    /// Lets the auditors with these key IDs read personal data.
    pub(crate) fn with_evidence_readers(self, readers: &[String]) -> Self {
        Self {
            evidence_readers: readers.iter().filter_map(|id| crate::config::parse_key_id(id)).collect(),
            ..self
        }
    }

    /// A separate authenticator for `view`, with the same evidence readers.
    pub(crate) fn for_view(&self, view: &View) -> Self {
        Self { evidence_readers: Arc::clone(&self.evidence_readers), ..Self::new(view) }
    }

    /// Authenticates the members and operators that a cluster proposal names, before any view exists.
    pub fn of_proposal(proposal: &Proposal) -> Self {
        Self::from_roster(Roster::new(
            proposal.members(),
            &proposal.draft().operators,
            "the cluster proposal".into(),
        ))
    }

    /// Authenticates callers during a reconfiguration: the next epoch's members, and both old and new operators.
    pub(crate) fn of_change(view: &View, next: &Proposal) -> Self {
        let current_operators = &view.constitution().operators;
        let operators = [&current_operators[..], &next.draft().operators[..]].concat();
        Self::from_roster(Roster::new(next.members(), &operators, "the reconfiguration".into()))
    }

    /// Makes this authenticator and its clones accept only `members` and the other keys of the `newest` view.
    pub(crate) fn admit(&self, members: &[Member], newest: &View) {
        self.roster.store(Arc::new(Roster::of_view(members, newest)));
    }

    /// Requires the caller to be a member, and returns its index.
    pub fn member<T>(&self, request: &Request<T>) -> Result<u16, Status> {
        let certificate = client_certificate(request)?;
        let key = certificate.identity_key_id();
        let (index, identity) = self.roster.load().member(key).ok_or_else(|| {
            refuse(format!(
                "only members may call this method, and {key} is not a member in {}",
                self.roster.load().source_name
            ))
        })?;
        certificate.speaks_for(&identity).map_err(|error| refuse(error.to_string()))?;
        Ok(index)
    }

    /// Requires the caller to be an operator, a member or an auditor. Works before the request body is read.
    pub(crate) fn known(&self, extensions: &http::Extensions) -> Result<(), Status> {
        let mut request = Request::new(());
        if let Some(info) = extensions.get::<ConnectInfo>() {
            request.extensions_mut().insert(info.clone());
        }
        self.reader(&request, Reads::Status).map(|_| ())
    }

    /// Whether this is the certificate of a member, an operator or an auditor.
    pub(crate) fn knows(&self, certificate: &PeerCertificate) -> bool {
        let key = certificate.identity_key_id();
        let member = self.roster.load().member(key).map(|(_, identity)| identity);
        let identity =
            member.or_else(|| self.roster.load().operator(key)).or_else(|| self.roster.load().auditor(key));
        identity.is_some_and(|identity| certificate.speaks_for(&identity).is_ok())
    }

    /// Requires the caller to be an operator, and returns its key. Being a member is not enough.
    pub fn require_operator<T>(&self, request: &Request<T>) -> Result<KeyId, Status> {
        let certificate = client_certificate(request)?;
        let key = certificate.identity_key_id();
        let operator = self.roster.load().operator(key).ok_or_else(|| {
            refuse(format!(
                "only operators may call this method, and {key} is not an operator in {}{}",
                self.roster.load().source_name,
                self.roster.load().auditor_hint(key)
            ))
        })?;
        certificate.speaks_for(&operator).map_err(|error| refuse(error.to_string()))?;
        Ok(key)
    }

    /// Requires the caller to be an operator, or the member with index `own_index`.
    pub(crate) fn operator_or<T>(&self, request: &Request<T>, own_index: u16) -> Result<(), Status> {
        let key = client_certificate(request)?.identity_key_id();
        match self.roster.load().member(key) {
            Some((index, _)) if index == own_index => self.member(request).map(|_| ()),
            _ => self.require_operator(request).map(|_| ()),
        }
    }

    /// Requires the caller to be an operator or a member. Returns the member's index, or `None` for an operator.
    pub(crate) fn operator_or_member<T>(&self, request: &Request<T>) -> Result<Option<u16>, Status> {
        let certificate = client_certificate(request)?;
        let key = certificate.identity_key_id();
        match self.roster.load().operator(key) {
            Some(operator) => {
                certificate.speaks_for(&operator).map_err(|error| refuse(error.to_string())).map(|()| None)
            }
            None if self.roster.load().member(key).is_some() => self.member(request).map(Some),
            None => Err(refuse(format!(
                "only operators and members may call this method, and {key} is neither in {}{}",
                self.roster.load().source_name,
                self.roster.load().auditor_hint(key)
            ))),
        }
    }

    /// Requires the caller to be an operator or a member, and returns its key.
    pub(crate) fn caller<T>(&self, request: &Request<T>) -> Result<KeyId, Status> {
        self.operator_or_member(request)?;
        Ok(client_certificate(request)?.identity_key_id())
    }

    /// Requires the caller to be an operator, a member, or an auditor that may read this kind of data. Returns its key.
    pub(crate) fn reader<T>(&self, request: &Request<T>, reads: Reads) -> Result<KeyId, Status> {
        self.auditor(request, reads)?.map_or_else(|| self.caller(request), Ok)
    }

    /// The caller's key if it is an auditor, and an error if that auditor may not read this.
    pub(crate) fn auditor<T>(&self, request: &Request<T>, reads: Reads) -> Result<Option<KeyId>, Status> {
        let certificate = client_certificate(request)?;
        let key = certificate.identity_key_id();
        let Some(auditor) = self.roster.load().auditor(key) else { return Ok(None) };
        certificate.speaks_for(&auditor).map_err(|error| refuse(error.to_string()))?;
        if reads == Reads::PersonalData && !self.evidence_readers.contains(&key) {
            return Err(Status::permission_denied(format!(
                "this auditor may not read addresses: fairpostd.toml needs evidence_readers = [\"{key}\"]"
            )));
        }
        Ok(Some(key))
    }
}

fn client_certificate<T>(request: &Request<T>) -> Result<Arc<PeerCertificate>, Status> {
    let info = request.extensions().get::<ConnectInfo>();
    info.and_then(|info| info.peer.clone()).ok_or_else(|| {
        super::error::count_rejection("no_client_certificate");
        Status::unauthenticated(
            "this service requires a TLS client certificate bound to a member's or operator's key",
        )
    })
}

fn refuse(message: String) -> Status {
    super::error::count_rejection("stranger");
    Status::permission_denied(message)
}
