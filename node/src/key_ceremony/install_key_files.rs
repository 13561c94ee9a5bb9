//! Installs the results of a key ceremony where the server expects them.
//!
//! # Specification
//!
//! The key share, transcript and trust file are written in this order, each synced before the next; then the ceremony's
//! state file is destroyed. Until the transcript exists the ceremony is not over, and all of this is repeated. A share
//! that does not match the genesis is discarded. If a passphrase is configured, the share is encrypted with it.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use fairpost_common::atomic_file;
use fairpost_proto::armor;
use fairpost_proto::key_ceremony::{MemberSecrets, Transcript};
use fairpost_proto::trust::Trust;
use tracing::{info, warn};

use super::state_machine::State;
use super::{CeremonyFilePaths, Error, state_file};
use crate::config::Config;
use crate::keys::{KeyShareFile, read_passphrase};
use crate::store::DatabaseKind;

/// Writes all files, and returns the trust file's content. Fails if the ceremony in `state` is not finished, or another
/// cluster's trust file already exists.
pub(crate) fn finish(
    config: &Config,
    paths: &CeremonyFilePaths,
    state: &State,
    secrets: Option<&MemberSecrets>,
) -> Result<Trust, Error> {
    let (_, trust) = state.transcript.check()?;
    let view = trust.view();
    if let Ok(bytes) = fs::read(&config.trust) {
        let found = armor::decode(armor::TRUST, &armor::text(&bytes))
            .ok()
            .and_then(|bytes| Trust::parse(&bytes).ok());
        if found.is_none_or(|found| found.cluster() != trust.cluster()) {
            return Err(Error::OtherTrust { path: config.trust.clone() });
        }
    }
    let expected_share_key =
        view.member_by_name(&config.name).map(|(index, _)| view.constitution().commitment.share_key(index));
    // The stored share may come from an attempt or a fork that the other members did not finish.
    match secrets
        .and_then(MemberSecrets::share)
        .filter(|share| expected_share_key == Some(share.public_share()))
    {
        Some(share) => {
            KeyShareFile::create(&config.share, view, &config.name, &share)?;
            if let Some(path) = &config.passphrase {
                let encrypted = read_passphrase(path).and_then(|passphrase| {
                    KeyShareFile::encrypt(&config.share, view, &config.name, &passphrase)
                });
                if let Err(problem) = encrypted {
                    warn!(%problem, "the key share is not encrypted on disk: encrypt it with `fairpostctl \
                        share close`");
                }
            }
        }
        None => warn!(
            "the key ceremony (distributed key generation) finished without this server: it has no key share \
             and cannot sign"
        ),
    }
    write(&paths.transcript, &state.transcript.to_bytes())?;
    complete(config, paths)?;
    info!(cluster = %trust.cluster(), "the key ceremony is done: the cluster's signing key has been generated");
    Ok(trust)
}

/// Completes the steps after the transcript that a crash may have interrupted: writes the trust file, and destroys the
/// state file. Does nothing if there is no transcript.
pub(crate) fn complete(config: &Config, paths: &CeremonyFilePaths) -> Result<(), Error> {
    if !paths.transcript.exists() {
        return Ok(());
    }
    if !config.trust.exists() {
        let io_error = |source| Error::Io { path: paths.transcript.clone(), source };
        let transcript = Transcript::parse(&fs::read(&paths.transcript).map_err(io_error)?)?;
        let (_, trust) = transcript.check()?;
        write(&config.trust, armor::encode(armor::TRUST, &trust.to_bytes()).as_bytes())?;
    }
    state_file::StateFile::new(paths.kept.clone()).erase()
}

/// Removes the log of a ceremony that is over; it must not be in use any more.
pub(crate) fn remove_log(paths: &CeremonyFilePaths) -> Result<(), Error> {
    // Remove the database first: after a crash, a server would refuse one whose identity file is gone.
    for path in [paths.log.join(DatabaseKind::Log.name()), paths.log.clone()] {
        match fs::remove_dir_all(&path) {
            Err(source) if source.kind() != ErrorKind::NotFound => return Err(Error::Io { path, source }),
            _ => {}
        }
    }
    Ok(())
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    atomic_file::write(path, bytes).map_err(|source| Error::Io { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::SigningKey;
    use fairpost_proto::cert_chain;

    use super::super::testing::{self, begin, state};
    use super::*;
    use crate::keys::write_private;
    use crate::testing::TestSigners;

    /// The first member's configuration and file paths.
    fn member_files(folder: &Path) -> (Config, CeremonyFilePaths) {
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name| folder.join(name);
        let config = Config { data: file("data"), trust: file("trust"), share: file("share"), ..config };
        let paths = CeremonyFilePaths::new(&config);
        fs::create_dir_all(&paths.log).unwrap();
        (config, paths)
    }

    fn finished_ceremony(world: &TestSigners) -> (State, Vec<MemberSecrets>) {
        let mut state = state(world, "ours");
        begin(&mut state, world);
        let secrets = testing::finish(&mut state, world);
        (state, secrets)
    }

    #[test]
    fn files_are_installed_in_order_and_the_secrets_erased_last() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (state, secrets) = finished_ceremony(&world);
        let (config, paths) = member_files(folder.path());
        state_file::StateFile::new(paths.kept.clone()).put(&secrets[0]).unwrap();
        let nowhere = || folder.path().join("nowhere").join("file");
        let existing_files = || {
            let files = [&config.share, &paths.transcript, &config.trust, &paths.kept];
            files.map(|path| path.exists())
        };
        let assert_fails = |config: &Config, paths: &CeremonyFilePaths| {
            assert!(finish(config, paths, &state, Some(&secrets[0])).is_err());
        };
        // A failed write of each file stands for a crash just before it.
        assert_fails(&Config { share: nowhere(), ..config.clone() }, &paths);
        assert_eq!(existing_files(), [false, false, false, true]);
        assert_fails(&config, &CeremonyFilePaths { transcript: nowhere(), ..paths.clone() });
        assert_eq!(existing_files(), [true, false, false, true]);
        assert_fails(&Config { trust: nowhere(), ..config.clone() }, &paths);
        assert_eq!(existing_files(), [true, true, false, true]);
        // A restarted node completes the installation from the transcript alone.
        complete(&config, &paths).unwrap();
        assert_eq!(existing_files(), [true, true, true, false]);
        let trust = finish(&config, &paths, &state, Some(&secrets[0])).unwrap();
        assert_eq!(existing_files(), [true, true, true, false]);
        let text = fs::read_to_string(&config.trust).unwrap();
        let written = Trust::parse(&armor::decode(armor::TRUST, &text).unwrap()).unwrap();
        assert_eq!(written.cluster(), trust.cluster());
        KeyShareFile::open(&config.share, trust.view(), "n1").unwrap();
        remove_log(&paths).unwrap();
        assert!(!paths.log.exists());
        remove_log(&paths).unwrap();
    }

    #[test]
    fn a_mismatched_share_is_discarded_and_the_ceremony_finishes() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (state, secrets) = finished_ceremony(&world);
        let (config, paths) = member_files(folder.path());
        state_file::StateFile::new(paths.kept.clone()).put(&secrets[1]).unwrap();
        finish(&config, &paths, &state, Some(&secrets[1])).unwrap();
        assert!(paths.transcript.exists() && config.trust.exists());
        assert!(!config.share.exists() && !paths.kept.exists());
        // The transcript still shows that the member had a share.
        let key = |identity: &SigningKey| cert_chain::key_id(&identity.verifying_key());
        assert!(paths.had_share(key(&world.identities[0])));
        assert!(!paths.had_share(key(&SigningKey::from_bytes(&[99; 32]))));
    }

    #[test]
    fn a_share_is_encrypted_at_once_where_the_configuration_names_a_passphrase() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (state, secrets) = finished_ceremony(&world);
        let (config, paths) = member_files(folder.path());
        let passphrase = folder.path().join("passphrase");
        write_private(&passphrase, "right").unwrap();
        let config = Config { passphrase: Some(passphrase.clone()), ..config };
        let trust = finish(&config, &paths, &state, Some(&secrets[0])).unwrap();
        let encrypted = || KeyShareFile::is_encrypted(&config.share, trust.view(), "n1").unwrap();
        assert!(encrypted());
        // If the passphrase file is missing, the share is stored unencrypted.
        fs::remove_file(&passphrase).unwrap();
        finish(&config, &paths, &state, Some(&secrets[0])).unwrap();
        assert!(!encrypted());
    }

    #[test]
    fn a_foreign_trust_file_or_unfinished_ceremony_fails_the_installation() {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (state, secrets) = finished_ceremony(&world);
        let (config, paths) = member_files(folder.path());
        for other in [armor::encode(armor::TRUST, &world.trust().to_bytes()), "no trust file".to_owned()] {
            fs::write(&config.trust, &other).unwrap();
            let result = finish(&config, &paths, &state, Some(&secrets[0]));
            assert!(matches!(result, Err(Error::OtherTrust { .. })), "{result:?}");
            assert_eq!(fs::read_to_string(&config.trust).unwrap(), other);
            assert!(!config.share.exists() && !paths.transcript.exists());
        }
        fs::remove_file(&config.trust).unwrap();
        let mut unfinished = testing::state(&world, "ours");
        begin(&mut unfinished, &world);
        let result = finish(&config, &paths, &unfinished, Some(&secrets[0]));
        assert!(matches!(result, Err(Error::Transcript(_))), "{result:?}");
        assert!(!config.share.exists() && !paths.transcript.exists() && !config.trust.exists());
    }
}
