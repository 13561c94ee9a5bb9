//! Creating, reading and approving proposals for a new cluster.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use ed25519_dalek::pkcs8::DecodePublicKey as _;
use ed25519_dalek::{SigningKey, VerifyingKey};
use fairpost::internal::certificates::CertificateBundle;
use fairpost::internal::file_import;
use fairpost::internal::identification::TrustedCa;
use fairpost_common::atomic_file;
use fairpost_node::config::{Raft, parse_key_id};
use fairpost_proto::armor;
use fairpost_proto::bootstrap_proposal::{self, Proposal, ProposedClusterConfig};
use fairpost_proto::cert_chain::{Anchor, key_id};
use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::ids::{Digest, KeyId, Span};
use fairpost_proto::proposal_approval::{self, ApprovedProposal};

use crate::init;
use crate::node::read_card;

/// The largest file of a public key or a certificate that is read.
const MAX_FILE_BYTES: u64 = 64 * 1024;

/// Why a proposal can't be made, read or approved.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// A file has unexpected contents.
    #[error("cannot read {expected} from {path}: {problem}")]
    File {
        path: PathBuf,
        /// The expected contents.
        expected: &'static str,
        problem: String,
    },
    /// A node's card is invalid.
    #[error(transparent)]
    Card(#[from] init::Error),
    /// The proposal would not be valid.
    #[error(transparent)]
    Proposal(#[from] bootstrap_proposal::Error),
    /// An approval is invalid.
    #[error(transparent)]
    Approval(#[from] proposal_approval::Error),
    /// Two files are about different proposals.
    #[error(
        "{path} contains proposal {found}, but the first file contains {expected}: all files must be for the same \
         cluster proposal"
    )]
    Other {
        path: PathBuf,
        /// The digest of the proposal in the first file.
        expected: Digest,
        /// The digest of the proposal in this file.
        found: Digest,
    },
}

/// The inputs for a new proposal.
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster's name.
    pub name: String,
    /// The nodes' cards.
    pub cards: Vec<PathBuf>,
    /// How many nodes may be Byzantine; `None` for the maximum that the cluster size allows.
    pub faults: Option<usize>,
    /// The operators' public keys, PEM.
    pub operators: Vec<PathBuf>,
    /// How many operator approvals are required; `None` for a majority.
    pub agreeing: Option<u64>,
    /// Files with the certificates of the trusted CAs, in PEM, DER or PKCS #7. Every certificate in them is used.
    pub anchors: Vec<PathBuf>,
    /// The auditors' public keys, PEM.
    pub auditors: Vec<PathBuf>,
    pub parameters: Parameters,
}

/// Makes an unapproved proposal. The number of required approvals (`agreeing`) defaults to a majority of the operators.
pub fn new(options: &Options) -> Result<ApprovedProposal, Error> {
    let keys =
        |paths: &[PathBuf]| paths.iter().map(|path| read_public_key(path)).collect::<Result<Vec<_>, _>>();
    let members = options.cards.iter().map(|path| read_card(path)).collect::<Result<Vec<_>, _>>()?;
    let operators = keys(&options.operators)?;
    let anchors = options.anchors.iter().map(|path| read_anchors(path)).collect::<Result<Vec<_>, _>>()?;
    let draft = ProposedClusterConfig {
        faults: options.faults.unwrap_or(fairpost_proto::quorum::Quorum::most_faults(members.len())),
        members,
        agreeing: options.agreeing.unwrap_or((operators.len() as u64 / 2 + 1).min(operators.len() as u64)),
        operators,
        anchors: anchors.concat(),
        auditors: keys(&options.auditors)?,
        parameters: options.parameters,
    };
    Ok(ApprovedProposal::new(Proposal::new(&options.name, draft)?))
}

/// Reads a proposal with its approvals.
pub fn read(path: &Path) -> Result<ApprovedProposal, Error> {
    fairpost_node::key_ceremony::read_proposal(path).map_err(|problem| Error::File {
        path: path.to_owned(),
        expected: "a proposal",
        problem,
    })
}

/// Encodes the proposal as the text of a proposal file.
pub fn text(approved: &ApprovedProposal) -> String {
    armor::encode(armor::PROPOSAL, &approved.to_bytes())
}

/// Adds an operator's approval to the file.
pub fn approve(path: &Path, operator: &SigningKey) -> Result<ApprovedProposal, Error> {
    let mut approved = read(path)?;
    approved.approve(operator)?;
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    atomic_file::write(path, text(&approved).as_bytes()).map_err(io_error)?;
    Ok(approved)
}

/// Merges the approvals from several copies of one proposal.
pub fn merge(paths: &[PathBuf]) -> Result<ApprovedProposal, Error> {
    let mut merged: Option<ApprovedProposal> = None;
    for path in paths {
        let next = read(path)?;
        match &mut merged {
            None => merged = Some(next),
            Some(merged) => {
                let (expected, found) = (merged.proposal().digest(), next.proposal().digest());
                if expected != found {
                    return Err(Error::Other { path: path.clone(), expected, found });
                }
                merged.merge(next)?;
            }
        }
    }
    merged.ok_or_else(|| Error::File {
        path: PathBuf::new(),
        expected: "at least one proposal",
        problem: "no file was specified".into(),
    })
}

/// Describes the proposal for an operator to review before approving it.
pub fn describe(approved: &ApprovedProposal) -> String {
    let (proposal, quorum) = (approved.proposal(), approved.proposal().quorum());
    let draft = proposal.draft();
    let mut text = String::new();
    let mut line = |label: &str, value: String| {
        // Writing to a string does not fail.
        let _ = writeln!(text, "{label:<12}{value}");
    };
    line("proposal", proposal.digest().to_string());
    line("cluster", proposal.name().to_owned());
    line(
        "quorum",
        format!(
            "{} of {}; {} may be compromised, {} may be down",
            quorum.q(),
            quorum.n(),
            quorum.f(),
            quorum.spare()
        ),
    );
    for member in proposal.members() {
        line("member", format!("{:<12}{:<28}{}", member.name, member.address, member.key_id()));
    }
    let approvers: Vec<_> = approved.approvers().collect();
    for operator in &draft.operators {
        let key = key_id(operator);
        line("operator", format!("{key}  {}", approval_state(approvers.contains(&key))));
    }
    let (approvals, required_approvals) = (approvers.len(), draft.agreeing);
    line(
        "approvals",
        format!(
            "{approvals} of {required_approvals} required{}",
            if approvals as u64 >= required_approvals { ": a key ceremony can begin" } else { "" }
        ),
    );
    for anchor in &draft.anchors {
        let ca = TrustedCa::new(anchor, &draft.anchors);
        let (scope, operator) = (ca.scope(), ca.operator_label());
        line("anchor", format!("{}  SHA-256 {}  {scope}; {operator}", anchor.subject(), ca.fingerprint));
    }
    for auditor in &draft.auditors {
        line("auditor", key_id(auditor).to_string());
    }
    let Parameters { skew, grace, shortest_lifetime, longest_lifetime, feature_level, retention } =
        draft.parameters;
    line(
        "rules",
        format!(
            "clock skew {skew}, grace period {grace}, mail lifetime {shortest_lifetime} to {longest_lifetime}, \
             retention {retention}, feature level {feature_level}"
        ),
    );
    for warning in lost_key_warning(draft).into_iter().chain(short_skew_warning(skew)) {
        line("warning", warning);
    }
    text
}

pub(crate) const fn approval_state(has_approved: bool) -> &'static str {
    if has_approved { "has approved" } else { "has not approved" }
}

/// A warning if every operator has to approve.
pub fn lost_key_warning(draft: &ProposedClusterConfig) -> Option<String> {
    let operators = draft.operators.len() as u64;
    (operators > 0 && draft.agreeing >= operators).then(|| {
        format!(
            "{operators} of {operators} operators must approve: if one operator key is lost, the cluster can never \
             be reconfigured or recovered. Have more operators than --agreeing, such as 2 of 3"
        )
    })
}

/// A warning if the allowed clock skew leaves no time for an election that has to be repeated once.
pub fn short_skew_warning(skew: Span) -> Option<String> {
    let election_millis = 2 * Raft::default().election_max_millis;
    (skew.millis() < election_millis).then(|| {
        format!(
            "the allowed clock skew of {} ms can never be changed, and an election can take {election_millis} ms: \
             servers do not vote on a log entry that is delayed by more than the skew. Raise --skew-ms, or omit it",
            skew.millis()
        )
    })
}

/// Takes a key ID, or the path of a public key.
pub fn read_key_id(id_or_path: &str) -> Result<KeyId, Error> {
    parse_key_id(id_or_path).map_or_else(|| Ok(key_id(&read_public_key(Path::new(id_or_path))?)), Ok)
}

/// Reads an Ed25519 public key: SubjectPublicKeyInfo in PEM (RFC 8410), as `openssl pkey -pubout` writes it.
pub(crate) fn read_public_key(path: &Path) -> Result<VerifyingKey, Error> {
    let invalid_file = |problem: String| Error::File {
        path: path.to_owned(),
        expected: "an Ed25519 public key in PEM",
        problem,
    };
    let text = file_import::text(read_small_file(path)?.as_slice())
        .map_err(|error| invalid_file(error.to_string()))?;
    VerifyingKey::from_public_key_pem(&text).map_err(|error| invalid_file(error.to_string()))
}

/// Reads all certificates in a file: PEM, DER or PKCS #7.
pub(crate) fn read_anchors(path: &Path) -> Result<Vec<Anchor>, Error> {
    let invalid_file =
        |problem: String| Error::File { path: path.to_owned(), expected: "CA certificates", problem };
    let file = read_small_file(path)?;
    let bundle = CertificateBundle::read(&file).map_err(|error| invalid_file(error.to_string()))?;
    let anchors = bundle.certificates().iter().map(|der| Anchor::parse(der.clone()));
    anchors.collect::<Result<_, _>>().map_err(|error| invalid_file(error.to_string()))
}

fn read_small_file(path: &Path) -> Result<Vec<u8>, Error> {
    use std::io::Read as _;
    let mut bytes = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|source| Error::Io { path: path.to_owned(), source })?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let problem = format!("it has more than {MAX_FILE_BYTES} bytes");
        return Err(Error::File { path: path.to_owned(), expected: "keys or certificates", problem });
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use fairpost::ca::Ca;

    use super::*;

    #[test]
    fn all_authorities_in_a_file_count_and_a_file_that_is_too_long_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let mut both = String::new();
        for name in ["One", "Other"] {
            let folder = folder.path().join(name);
            Ca::new(&folder).init(name, &[], fairpost::now()).unwrap();
            both.push_str(&fs::read_to_string(folder.join("ca.crt")).unwrap());
        }
        let path = folder.path().join("both.crt");
        fs::write(&path, &both).unwrap();
        let anchors = read_anchors(&path).unwrap();
        assert_eq!(anchors.iter().map(Anchor::subject).collect::<Vec<_>>(), ["CN=One", "CN=Other"]);
        // Windows saves certificates as DER.
        fs::write(&path, anchors.iter().map(Anchor::der).collect::<Vec<_>>().concat()).unwrap();
        assert_eq!(read_anchors(&path).unwrap().len(), 2);

        fs::write(&path, " ".repeat(MAX_FILE_BYTES as usize) + &both).unwrap();
        assert!(read_anchors(&path).unwrap_err().to_string().contains("more than 65536 bytes"));
        fs::write(&path, "").unwrap();
        assert!(read_anchors(&path).unwrap_err().to_string().contains("the file contains no certificate"));
    }

    #[test]
    fn public_keys_are_read_however_saved() {
        let key = SigningKey::from_bytes(&[7; 32]).verifying_key();
        // SubjectPublicKeyInfo up to the key itself (RFC 8410).
        let header = b"\x30\x2A\x30\x05\x06\x03\x2B\x65\x70\x03\x21\x00".as_slice();
        let text = armor::encode("PUBLIC KEY", &[header, key.as_bytes()].concat());
        let utf16 = format!("\u{FEFF}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let quoted = format!("Ada's key:\r\n> {}", text.replace('\n', "\r\n> ")).into_bytes();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ada.pub");
        for file in [text.into_bytes(), utf16, quoted] {
            fs::write(&path, file).unwrap();
            assert_eq!(read_public_key(&path).unwrap(), key);
        }
    }
}
