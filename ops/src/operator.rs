//! An operator's key: stored in a file of mode 0600, and presented to servers in TLS client authentication.
//!
//! Identity key files are PKCS #8 in PEM (RFC 8410, RFC 7468), in the version that `openssl pkey` also reads.

use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use ed25519_dalek::pkcs8::{self, DecodePrivateKey as _, EncodePrivateKey as _, KeypairBytes};
use fairpost_api::tls::{
    self, ChannelOptions, Credentials, CredentialsError, ExpectedPeer, Target, TargetError,
};
use fairpost_node::keys::{self, read_private_pem, write_private};
use fairpost_proto::cluster_config::Member;
use tonic::transport::Channel;
use zeroize::Zeroize as _;

/// Why an operator's key can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Its file can't be read or written, or others may read it.
    #[error(transparent)]
    File(#[from] keys::Error),
    /// The file holds no key.
    #[error("{path} contains no Ed25519 key in PKCS #8 PEM: {source}")]
    Key { path: PathBuf, source: pkcs8::Error },
    /// No TLS credentials can be made of it.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// TLS cannot be configured with the credentials.
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    /// A member's address is invalid.
    #[error("the address of member {member} is invalid: {source}")]
    Address {
        member: String,
        /// What is wrong with its address.
        source: TargetError,
    },
}

/// TLS client credentials that are bound to an operator's key.
#[derive(Clone)]
pub struct OperatorCredentials {
    credentials: Credentials,
}

impl OperatorCredentials {
    /// Creates credentials from the private key in the file `key`.
    pub fn open(key: &Path) -> Result<Self, Error> {
        let identity = read_key(key)?;
        Ok(Self { credentials: Credentials::generate(&identity, &[], fairpost::now())? })
    }

    /// A channel that is pinned to `member`'s identity key. It connects on first use.
    pub fn channel(&self, member: &Member, options: ChannelOptions) -> Result<Channel, Error> {
        let target: Target = member
            .address
            .parse()
            .map_err(|source| Error::Address { member: member.name.clone(), source })?;
        let config = tls::client_config(ExpectedPeer::Identity(member.identity), Some(&self.credentials))?;
        Ok(tls::channel(&target, config, options))
    }
}

/// Reads an identity key from a file. Fails if anybody but the owner may read the file.
pub fn read_key(path: &Path) -> Result<SigningKey, Error> {
    let text = read_private_pem(path)?;
    SigningKey::from_pkcs8_pem(&text).map_err(|source| Error::Key { path: path.to_owned(), source })
}

/// Writes an identity key to a file of mode 0600.
pub fn write_key(path: &Path, key: &SigningKey) -> Result<(), Error> {
    // Without the public key this is version 1 of the format, the one that every tool reads.
    let mut pair = KeypairBytes { secret_key: key.to_bytes(), public_key: None };
    let pem = pair.to_pkcs8_pem(LineEnding::LF);
    pair.secret_key.zeroize();
    Ok(write_private(path, &pem.map_err(|source| Error::Key { path: path.to_owned(), source })?)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_key_comes_back_from_its_file_and_nobody_else_may_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("operator.key");
        let key = SigningKey::from_bytes(&[7; 32]);
        write_key(&path, &key).unwrap();
        assert_eq!(read_key(&path).unwrap().to_bytes(), key.to_bytes());
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(read_key(&path), Err(Error::File(keys::Error::Mode { mode: 0o640, .. }))));
    }

    #[test]
    fn a_key_is_read_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let (path, key) = (folder.path().join("operator.key"), SigningKey::from_bytes(&[7; 32]));
        write_key(&path, &key).unwrap();
        let pem = std::fs::read_to_string(&path).unwrap();
        for (prefix, suffix) in [("    ", "\n"), ("\t", "\r\n"), ("", "  \n"), ("> ", "\u{A0}\n\n")] {
            let lines: Vec<_> = pem.lines().map(|line| [prefix, line, suffix].concat()).collect();
            for text in [lines.concat(), format!("Ada's key:\n{}\nKeep it safe.", lines.concat())] {
                write_private(&path, &text).unwrap();
                assert_eq!(read_key(&path).unwrap().to_bytes(), key.to_bytes(), "{text}");
            }
        }
    }

    #[test]
    fn the_file_is_the_form_of_rfc_8410() {
        // RFC 8410 §10.3, the example without a public key.
        let pem = "-----BEGIN PRIVATE KEY-----\n\
                   MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n\
                   -----END PRIVATE KEY-----\n";
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("identity.key");
        write_private(&path, pem).unwrap();
        let key = read_key(&path).unwrap();
        write_key(&path, &key).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), pem);
    }
}
