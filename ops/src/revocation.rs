//! Revokes user certificates: collects approvals, and submits the revocation to every epoch that is still active.

mod list;

use std::path::{Path, PathBuf};

use fairpost::internal::certificates::{self, CertificateBundle};
use fairpost_api::v1::RevokeCertificateRequest;
use fairpost_proto::armor;
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::ClusterId;
use fairpost_proto::revocation::{self, ApprovedRevocation};
use tonic::Code;

pub use self::list::{RevocationReport, Revocations, RevokedCertificate, fetch};
use crate::cluster::{admin_client, request_for_epoch};
use crate::operator::OperatorCredentials;
use crate::status::explain;

/// The armor label of a file with approvals.
const ARMOR_LABEL: &str = "FAIRPOST REVOCATION";
/// How long the members may take to have a revocation ordered.
const COMMIT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// Why a certificate is not revoked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// A file is neither a certificate nor a revocation.
    #[error("{path}: expected a certificate or an approved revocation: {problem}")]
    File { path: PathBuf, problem: String },
    /// The certificate is one of the cluster's trust anchors.
    #[error(
        "{path}: the certificate is a trust anchor, which cannot be revoked: remove the CA with \
         `fairpostctl authority remove`"
    )]
    TrustAnchor { path: PathBuf },
    /// The approvals are inconsistent, or too few.
    #[error(transparent)]
    Revocation(#[from] revocation::Error),
    /// A server rejected the revocation.
    #[error("{name}: {problem}")]
    Refused {
        /// The server.
        name: String,
        problem: String,
    },
    /// No server answers.
    #[error(
        "the request to revoke a certificate or list revocations failed on every server of configuration epoch \
         {epoch}: {problems}"
    )]
    Silent {
        epoch: u32,
        /// The error from each server.
        problems: String,
    },
}

/// Combines these files into one revocation: a certificate or its revocation, other operators' approvals, and
/// optionally the issuing CA's certificate revocation list (CRL).
///
/// # Errors
///
/// If a file is none of these, the files do not match, or the certificate is one of the view's trust anchors.
pub fn read_for(view: &View, paths: &[PathBuf]) -> Result<Option<ApprovedRevocation>, Error> {
    let (cluster, anchors) = (view.cluster(), view.anchors());
    let (mut approved, mut last_crl): (Option<ApprovedRevocation>, _) = (None, None);
    for path in paths {
        let file = load(path)?;
        if let Some(crl) = certificates::read_revocation_list(&file) {
            last_crl = Some(crl);
            continue;
        }
        let next = parse(path, &file, cluster, anchors)?;
        match &mut approved {
            Some(approved) => approved.merge(next)?,
            None => approved = Some(next),
        }
    }
    Ok(approved.map(|approved| match last_crl {
        Some(crl) => approved.with_crl(crl),
        None => approved,
    }))
}

/// Reads a revocation with its approvals or, if the file is a certificate, creates a revocation for it.
///
/// # Errors
///
/// If the file is neither.
pub fn read(path: &Path, cluster: ClusterId) -> Result<ApprovedRevocation, Error> {
    parse(path, &load(path)?, cluster, &[])
}

fn load(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|source| Error::Io { path: path.to_owned(), source })
}

fn parse(
    path: &Path,
    file: &[u8],
    cluster: ClusterId,
    anchors: &[Anchor],
) -> Result<ApprovedRevocation, Error> {
    let invalid_file = |problem: String| Error::File { path: path.to_owned(), problem };
    if let Ok(approved) = armor::decode(ARMOR_LABEL, &armor::text(file)) {
        let approved = ApprovedRevocation::parse(&approved)?;
        refuse_anchor(path, approved.certificate(), anchors)?;
        return Ok(approved);
    }
    let certificates = CertificateBundle::read(file).map_err(|error| invalid_file(error.to_string()))?;
    let certificate = certificates
        .certificates()
        .first()
        .ok_or_else(|| invalid_file("the file contains no certificate".into()))?;
    refuse_anchor(path, certificate, anchors)?;
    Ok(ApprovedRevocation::new(cluster, certificate.clone())?)
}

/// Checks that this file is not about a trust anchor. A chain need not contain its anchor, so the CA would stay
/// trusted.
fn refuse_anchor(path: &Path, certificate: &[u8], anchors: &[Anchor]) -> Result<(), Error> {
    if anchors.iter().any(|anchor| anchor.is_same_ca(certificate)) {
        return Err(Error::TrustAnchor { path: path.to_owned() });
    }
    Ok(())
}

/// Encodes the revocation and its approvals as the text of a file.
pub fn text(approved: &ApprovedRevocation) -> String {
    armor::encode(ARMOR_LABEL, &approved.to_bytes())
}

/// Submits the revocation to the members of this view, which then accept no new statements signed with the certificate.
///
/// # Errors
///
/// If it has too few approvals, or no member accepts it.
pub async fn revoke(
    view: &View,
    operator: &OperatorCredentials,
    approved: &ApprovedRevocation,
) -> Result<(), Error> {
    approved.agreed(view)?;
    let mut problems = Vec::new();
    for member in view.members() {
        let problem = match admin_client(operator, member, COMMIT_TIMEOUT) {
            Err(problem) => problem,
            Ok(mut client) => {
                let request = RevokeCertificateRequest { revocation: approved.to_bytes() };
                match client.revoke_certificate(request_for_epoch(Some(view.epoch()), request)).await {
                    Ok(_) => return Ok(()),
                    Err(status) if status.code() == Code::FailedPrecondition => {
                        return Err(Error::Refused { name: member.name.clone(), problem: explain(&status) });
                    }
                    Err(status) => explain(&status),
                }
            }
        };
        problems.push(format!("{}: {problem}", member.name));
    }
    Err(Error::Silent { epoch: view.epoch(), problems: problems.join("; ") })
}
