//! Authenticates callers: maps a TLS client certificate to a member or operator of the view.
//!
//! # Relies on
//!
//! The TLS handshake has proved that the caller has the certificate's private key ([`fairpost_api::tls`]).
//!
//! # Guarantees
//!
//! A certificate is accepted for a member or operator only if that identity key signed its binding:
//! [`Authenticator::member`], [`Authenticator::operator`], [`Authenticator::caller`],
//! [`Authenticator::operator_alone`].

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
pub struct Authenticator(Arc<ArcSwap<Roster>>);

struct Roster {
    members: Vec<(KeyId, VerifyingKey)>,
    operators: Vec<(KeyId, VerifyingKey)>,
    named_in: String,
}

impl Roster {
    fn new(members: &[Member], operators: &[VerifyingKey], named_in: String) -> Arc<ArcSwap<Self>> {
        Arc::new(ArcSwap::from_pointee(Self {
            members: members.iter().map(|member| (member.key_id(), member.identity)).collect(),
            operators: operators.iter().map(|key| (cert_chain::key_id(key), *key)).collect(),
            named_in,
        }))
    }

    fn member(&self, found: KeyId) -> Option<(u16, VerifyingKey)> {
        let place = self.members.iter().position(|(key, _)| *key == found)?;
        Some((u16::try_from(place).ok()?, self.members.get(place)?.1))
    }

    fn operator(&self, found: KeyId) -> Option<VerifyingKey> {
        self.operators.iter().find(|(key, _)| *key == found).map(|(_, identity)| *identity)
    }
}

impl Authenticator {
    pub fn new(view: &View) -> Self {
        let operators = &view.constitution().operators;
        Self(Roster::new(view.members(), operators, format!("epoch {}", view.epoch())))
    }

    /// Authenticates the members and operators that a cluster proposal names, before any view exists.
    pub fn of_proposal(proposal: &Proposal) -> Self {
        Self(Roster::new(proposal.members(), &proposal.draft().operators, "the cluster proposal".into()))
    }

    /// Authenticates callers during a reconfiguration: the next epoch's members, and both old and new operators.
    pub fn of_change(view: &View, next: &Proposal) -> Self {
        let before = &view.constitution().operators;
        let operators = [&before[..], &next.draft().operators[..]].concat();
        Self(Roster::new(next.members(), &operators, "the reconfiguration".into()))
    }

    /// Makes this authenticator and its clones accept only `members` and the operators of the `newest` view.
    pub fn admit(&self, members: &[Member], newest: &View) {
        let roster =
            Roster::new(members, &newest.constitution().operators, format!("epoch {}", newest.epoch()));
        self.0.store(roster.load_full());
    }

    /// Requires the caller to be a member, and returns its index.
    pub fn member<T>(&self, request: &Request<T>) -> Result<u16, Status> {
        let certificate = certificate(request)?;
        let key = certificate.identity_key_id();
        let (index, identity) = self.0.load().member(key).ok_or_else(|| {
            refuse(format!(
                "only members may call this method, and {key} is not a member in {}",
                self.0.load().named_in
            ))
        })?;
        certificate.speaks_for(&identity).map_err(|error| refuse(error.to_string()))?;
        Ok(index)
    }

    /// Requires the caller to be an operator or a member. Works before the request body is read.
    pub fn known(&self, extensions: &http::Extensions) -> Result<(), Status> {
        let mut request = Request::new(());
        if let Some(info) = extensions.get::<ConnectInfo>() {
            request.extensions_mut().insert(info.clone());
        }
        self.operator(&request).map(|_| ())
    }

    /// Whether this is the certificate of a member or an operator.
    pub fn knows(&self, certificate: &PeerCertificate) -> bool {
        let key = certificate.identity_key_id();
        let member = self.0.load().member(key).map(|(_, identity)| identity);
        let known = member.or_else(|| self.0.load().operator(key));
        known.is_some_and(|identity| certificate.speaks_for(&identity).is_ok())
    }

    /// Requires the caller to be an operator, and returns its key. Being a member is not enough.
    pub fn operator_alone<T>(&self, request: &Request<T>) -> Result<KeyId, Status> {
        let certificate = certificate(request)?;
        let key = certificate.identity_key_id();
        let operator = self.0.load().operator(key).ok_or_else(|| {
            refuse(format!(
                "only operators may call this method, and {key} is not an operator in {}",
                self.0.load().named_in
            ))
        })?;
        certificate.speaks_for(&operator).map_err(|error| refuse(error.to_string()))?;
        Ok(key)
    }

    /// Requires the caller to be an operator, or the member with index `own`.
    pub fn operator_or<T>(&self, request: &Request<T>, own: u16) -> Result<(), Status> {
        let key = certificate(request)?.identity_key_id();
        match self.0.load().member(key) {
            Some((index, _)) if index == own => self.member(request).map(|_| ()),
            _ => self.operator_alone(request).map(|_| ()),
        }
    }

    /// Requires the caller to be an operator or a member. Returns the member's index, or `None` for an operator.
    pub fn operator<T>(&self, request: &Request<T>) -> Result<Option<u16>, Status> {
        let certificate = certificate(request)?;
        let key = certificate.identity_key_id();
        match self.0.load().operator(key) {
            Some(operator) => {
                certificate.speaks_for(&operator).map_err(|error| refuse(error.to_string())).map(|()| None)
            }
            None if self.0.load().member(key).is_some() => self.member(request).map(Some),
            None => Err(refuse(format!(
                "only operators and members may call this method, and {key} is neither in {}",
                self.0.load().named_in
            ))),
        }
    }

    /// Requires the caller to be an operator or a member, and returns its key.
    pub fn caller<T>(&self, request: &Request<T>) -> Result<KeyId, Status> {
        self.operator(request)?;
        Ok(certificate(request)?.identity_key_id())
    }
}

fn certificate<T>(request: &Request<T>) -> Result<Arc<PeerCertificate>, Status> {
    let info = request.extensions().get::<ConnectInfo>();
    info.and_then(|info| info.peer.clone()).ok_or_else(|| {
        super::error::rejected("no_client_certificate");
        Status::unauthenticated(
            "this service requires a TLS client certificate bound to a member's or operator's key",
        )
    })
}

fn refuse(message: String) -> Status {
    super::error::rejected("stranger");
    Status::permission_denied(message)
}
