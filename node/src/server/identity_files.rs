//! Loads the files that identify the server: the trust file, the identity key and the TLS key.

use std::path::Path;
use std::sync::Arc;

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::DecodePrivateKey as _;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::trust::Trust;
use fairpost_proto::{armor, cert_chain};
use fairpost_witness::keys::IdentityKey;
use tracing::error;

use super::Error;
use crate::config::Config;
use crate::key_ceremony;
use crate::keys::{self, KeyShareAvailability, KeyShareFile, KeyShareProvider, MissingKeyShare};

/// Loads and verifies the trust file. The views that `known_trust` contains are not verified again.
pub(crate) fn load_trust(config: &Config, known_trust: Option<&Trust>) -> Result<Trust, Error> {
    let path = &config.trust;
    let file_error = |problem: String| Error::File { what: "the trust file", path: path.clone(), problem };
    if !path.exists() {
        return Err(Error::NoCluster { trust: path.clone(), proposal: config.proposal.clone() });
    }
    let text = armor::text(&std::fs::read(path).map_err(|error| file_error(error.to_string()))?);
    let bytes = armor::decode(armor::TRUST, &text).map_err(|error| file_error(error.to_string()))?;
    let parsed = known_trust
        .map_or_else(|| Trust::parse(&bytes), |known_trust| Trust::parse_after(&bytes, known_trust));
    parsed.map_err(|source| Error::Trust { path: path.clone(), source })
}

pub(super) fn read_identity(path: &Path) -> Result<IdentityKey, Error> {
    SigningKey::from_pkcs8_pem(&keys::read_private_pem(path)?).map(IdentityKey::from).map_err(|error| {
        Error::File { what: "the identity key", path: path.to_owned(), problem: error.to_string() }
    })
}

/// Loads the identity key, and returns it with this server's index among `members`, which were read from
/// `members_file`.
pub(super) fn load_identity(
    config: &Config,
    members: &[Member],
    members_file: &Path,
) -> Result<(u16, Arc<IdentityKey>), Error> {
    let (path, name) = (&config.identity, &config.name);
    let key = read_identity(path)?;
    let Some((index, member)) = (0..).zip(members).find(|(_, member)| member.name == *name) else {
        let members: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        return Err(Error::NoMember { name: name.clone(), members: members.join(", ") });
    };
    let found = key.verifying_key();
    if member.identity != found {
        return Err(Error::Identity {
            path: path.clone(),
            name: name.clone(),
            trust: members_file.to_owned(),
            expected: cert_chain::key_id(&member.identity),
            found: cert_chain::key_id(&found),
        });
    }
    Ok((index, Arc::new(key)))
}

/// Loads the key share. If it is missing or damaged, the node runs without it and still serves its stored data.
pub(super) fn load_share(
    config: &Config,
    view: &View,
    ceremony_files: &key_ceremony::CeremonyFilePaths,
) -> Result<Box<dyn KeyShareProvider + Sync>, Error> {
    let missing_share =
        |damage| Box::new(MissingKeyShare { commitment: view.constitution().commitment.clone(), damage });
    if ceremony_files.is_without_share(config) {
        return Ok(missing_share(None));
    }
    let share = match KeyShareFile::open(&config.share, view, &config.name) {
        Err(problem) if problem.is_damage() => return Ok(missing_share(Some(problem.to_string()))),
        result => result?,
    };
    if let Err(problem) = KeyShareFile::sweep(&config.share) {
        error!(%problem, "failed to destroy temporary copies of the key share that a crash may have left");
    }
    if let (KeyShareAvailability::Locked, Some(path)) = (share.held(), &config.passphrase) {
        let unlock_result =
            keys::read_passphrase(path).and_then(|passphrase| share.unlock(Some(&passphrase)));
        if let Err(problem) = unlock_result {
            error!(%problem, "failed to decrypt the key share with the configured passphrase file: the key share \
                remains locked");
        }
    }
    Ok(Box::new(share))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn trust_files_are_read_however_saved() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let config = Config { trust: folder.path().join("cluster.trust"), ..config };
        let text = armor::encode(armor::TRUST, &world.trust().to_bytes()).replace('\n', "\r\n");
        let utf16: Vec<u8> = format!("\u{FEFF}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [utf16, text.replace("\r\n", "\r").into_bytes(), format!("> {text}").into_bytes()] {
            fs::write(&config.trust, saved).unwrap();
            assert_eq!(load_trust(&config, None).unwrap().cluster(), world.trust().cluster());
        }
    }

    #[test]
    fn temporary_share_copies_are_destroyed_at_start() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name| folder.path().join(name);
        let config = Config { data: file("data"), share: file("share.toml"), ..config };
        KeyShareFile::create(&config.share, &world.view, "n1", &world.shares[0]).unwrap();
        fs::copy(&config.share, file(".share.toml.new-0123456789abcdef")).unwrap();
        let share = load_share(&config, &world.view, &key_ceremony::CeremonyFilePaths::new(&config)).unwrap();
        assert_eq!(share.held(), KeyShareAvailability::Open);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn temporary_copies_of_a_damaged_share_are_kept() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name| folder.path().join(name);
        let config = Config { data: file("data"), share: file("share.toml"), ..config };
        let leftover = file(".share.toml.new-0123456789abcdef");
        KeyShareFile::create(&config.share, &world.view, "n1", &world.shares[0]).unwrap();
        fs::copy(&config.share, &leftover).unwrap();
        fs::write(&config.share, [0; 100]).unwrap();
        let share = load_share(&config, &world.view, &key_ceremony::CeremonyFilePaths::new(&config)).unwrap();
        assert_eq!(share.held(), KeyShareAvailability::Nothing);
        KeyShareFile::open(&leftover, &world.view, "n1").unwrap();
    }
}
