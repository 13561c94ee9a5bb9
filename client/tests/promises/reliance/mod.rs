//! Tests whom a proof is said to rely on, in a cluster with the CAs of two providers and of an employer.

mod bundles;
mod confirmation;
mod identification;
mod operators;
mod system;
mod vectors;

use std::fs;
use std::io::Cursor;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use fairpost::ca::{self, Ca, Role};
use fairpost::internal::authentication::{Authentication, Method};
use fairpost::internal::identification::Parties;
use fairpost::seal::{self, Addressee};
use fairpost::{Address, Identity, Proof, Protocol, SealedMail, Verdict, verify};
use fairpost_fixtures::mock_cluster::{MAIL, MockCluster};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{MailReference, Nro, Nrr, Refusal};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Digest;
use fairpost_proto::proof::Claim;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519};
use tempfile::TempDir;

const FIRST: &str = "First Post";
const SECOND: &str = "Second Post";
const EMPLOYER: &str = "Employer of Ben";
/// A CA without name constraints.
const PICKUP: &str = "Pickup Service";
/// The directory of an intermediate CA below [`PICKUP`], which calls itself [`EMPLOYER`].
const IMPOSTOR: &str = "impostor";

/// An address and the CA that certifies it.
type Party = (&'static str, &'static str);
const ANNA: Party = ("anna@example.org", FIRST);
const BEN: Party = ("ben@example.net", PICKUP);
const CONFIRMER: Party = ("postmaster@second.example", SECOND);

struct MultiCaCluster {
    world: Arc<MockCluster>,
    cas: TempDir,
}

/// A sealed mail, and its recipient's key, which has no certificate yet.
struct PendingMail {
    mail: SealedMail,
    recipient: Identity,
    ca: &'static str,
}

fn ca_parameters(name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters
}

fn write_ca(directory: &Path, certificate: &rcgen::Certificate, key: &KeyPair) {
    fs::create_dir(directory).unwrap();
    fs::write(directory.join(ca::CERTIFICATE), certificate.pem()).unwrap();
    fs::write(directory.join(ca::KEY), key.serialize_pem()).unwrap();
    fs::set_permissions(directory.join(ca::KEY), fs::Permissions::from_mode(0o600)).unwrap();
}

impl MultiCaCluster {
    fn new() -> Self {
        let cas = tempfile::tempdir().unwrap();
        for (name, domain) in [(FIRST, "example.org"), (SECOND, "second.example"), (EMPLOYER, "example.net")]
        {
            Ca::new(&cas.path().join(name)).init(name, &[domain.to_owned()], fairpost::now()).unwrap();
        }
        let [root, intermediate] = [(); 2].map(|()| KeyPair::generate_for(&PKCS_ED25519).unwrap());
        let issuer = Issuer::new(ca_parameters(PICKUP), &root);
        for (directory, name, key) in [(PICKUP, PICKUP, &root), (IMPOSTOR, EMPLOYER, &intermediate)] {
            write_ca(&cas.path().join(directory), &ca_parameters(name).signed_by(key, &issuer).unwrap(), key);
        }
        let anchor = |name| Ca::new(&cas.path().join(name)).anchor().unwrap();
        let world = MockCluster::trusting([FIRST, SECOND, EMPLOYER, PICKUP].map(anchor).into());
        world.write_files();
        Self { world, cas }
    }

    fn fingerprint(&self, ca: &str) -> String {
        Digest::of(Ca::new(&self.cas.path().join(ca)).anchor().unwrap().der()).to_string()
    }

    fn certify(&self, identity: &mut Identity, ca: &str, role: Role<'_>) {
        let (folder, now) = (self.cas.path().join(ca), fairpost::now());
        let issuer = Ca::new(&folder);
        let mut chain = issuer.issue(identity.address(), &identity.verifying_key(), role, 30, now).unwrap();
        if ca == IMPOSTOR {
            chain += &fs::read_to_string(folder.join(ca::CERTIFICATE)).unwrap();
        }
        identity.install(&chain, now).unwrap();
    }

    /// A new identity, certified for `role`.
    fn identity(&self, (address, ca): Party, role: Role<'_>) -> Identity {
        let mut identity = Identity::generate(Address::parse(address).unwrap());
        self.certify(&mut identity, ca, role);
        identity
    }

    fn seal(&self, sender: Party, (to, ca): Party, names_key: bool) -> PendingMail {
        let (recipient, mut sealed) = (Identity::generate(Address::parse(to).unwrap()), Vec::new());
        let address = recipient.address();
        let to =
            if names_key { Addressee::Key(address, recipient.key_id()) } else { Addressee::Address(address) };
        let options = seal::Options { protocol: Protocol::Cmp1, ..Default::default() };
        let (sender, trust) = (self.identity(sender, Role::User), &self.world.trust);
        seal::seal_with_opening(&sender, to, trust, options, Cursor::new(MAIL), &mut sealed, std::io::sink())
            .unwrap();
        PendingMail { mail: SealedMail::read(sealed.as_slice()).unwrap(), recipient, ca }
    }

    /// The proof that the mail was accepted or refused, with the confirmation that `confirm` makes.
    fn decide(
        &self,
        pending: PendingMail,
        verdict: Verdict,
        confirm: impl Fn(&Signed<Nro>) -> Option<Vec<u8>>,
    ) -> Proof {
        let PendingMail { mail, mut recipient, ca } = pending;
        let (login, confirmation) = (Authentication::new(Method::EmailCode), confirm(mail.nro()));
        self.certify(&mut recipient, ca, Role::Recipient(&login, confirmation.as_deref()));
        let reference = MailReference::to(mail.nro());
        let evidence = match verdict {
            Verdict::Released => recipient.sign(Nrr(reference)).unwrap().bytes().to_vec(),
            _ => recipient.sign(Refusal(reference)).unwrap().bytes().to_vec(),
        };
        let plain = self.world.proof(&mail, verdict, Claim::Verdict);
        let leaf = Leaf { evidence: Some(Digest::of(&evidence)), ..*plain.certificate.leaf() };
        Proof { evidence: Some(evidence), certificate: self.world.certificate(leaf), ..plain }
    }

    fn unconfirmed_proof(&self, sender: Party, recipient: Party) -> Proof {
        self.decide(self.seal(sender, recipient, true), Verdict::Released, |_| None)
    }

    fn parties(&self, proof: &Proof) -> Parties {
        verify::verify(proof, &self.world.trust).unwrap();
        Parties::of_proof(proof).unwrap()
    }

    fn verify(&self, proof: &Proof, flags: &str) -> (i32, String) {
        fs::write(self.world.folder.path().join("proof"), proof.to_bytes()).unwrap();
        run_verify(self.world.folder.path(), &format!("--cluster cluster.trust {flags} proof"))
    }
}

/// The exit code and the standard output of `fairpost verify`.
fn run_verify(directory: &Path, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fairpost"));
    let output = command.arg("verify").args(line.split_whitespace()).current_dir(directory).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}
