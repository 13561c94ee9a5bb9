//! S3 credentials, from where Amazon's own tools read them: the environment, or else a credentials file.

use std::env;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rusty_s3::Credentials;

/// The file that the systemd unit names. It is the default too, so that commands in a shell find the same keys.
const DEFAULT_FILE: &str = "/etc/fairpost-gateway/s3.credentials";

#[derive(Clone, Debug)]
pub(in crate::storage::files) enum CredentialSource {
    Static(Credentials),
    /// A profile in a credentials file. The file is read for each request, so that keys can be rotated.
    File {
        path: PathBuf,
        profile: String,
    },
}

impl CredentialSource {
    pub(in crate::storage::files) fn from_environment() -> anyhow::Result<Self> {
        if let Some(credentials) = Credentials::from_env() {
            return Ok(Self::Static(credentials));
        }
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let configured_path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
        let path =
            choose_file(configured_path, Path::new(DEFAULT_FILE), variable("HOME").as_deref().map(Path::new));
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let source = Self::File { path, profile };
        source.read().context("files: an S3 bucket requires credentials")?;
        Ok(source)
    }

    /// The credentials file, unless the keys come from the environment.
    pub(super) fn file(&self) -> Option<&Path> {
        match self {
            Self::Static(_) => None,
            Self::File { path, .. } => Some(path),
        }
    }

    pub(super) fn read(&self) -> anyhow::Result<Credentials> {
        match self {
            Self::Static(credentials) => Ok(credentials.clone()),
            Self::File { path, profile } => {
                let text = fs::read(path).with_context(|| {
                    format!(
                        "AWS_ACCESS_KEY_ID is not set, and the credentials file {} can't be read",
                        path.display()
                    )
                })?;
                parse(&fairpost_proto::armor::secret_text(&text), profile).with_context(|| {
                    format!(
                        "{} has no aws_access_key_id and aws_secret_access_key under [{profile}]",
                        path.display()
                    )
                })
            }
        }
    }
}

/// The systemd unit always configures the default path, so that alone must not hide an existing `~/.aws/credentials`.
fn choose_file(configured_path: Option<PathBuf>, default: &Path, home: Option<&Path>) -> PathBuf {
    let in_home =
        || home.map(|home| home.join(".aws/credentials")).filter(|path| path.exists() && !default.exists());
    configured_path
        .filter(|configured_path| configured_path != default)
        .or_else(in_home)
        .unwrap_or_else(|| default.to_owned())
}

/// Whether anybody but the owner and this process's group has access to the file.
pub(super) fn is_exposed(path: &Path) -> io::Result<bool> {
    let file = fs::metadata(path)?;
    let is_own_group = file.gid() == rustix::process::getegid().as_raw();
    Ok(file.mode() & if is_own_group { 0o007 } else { 0o077 } != 0)
}

/// The keys in one section of a credentials file (INI, as `aws configure` writes it).
fn parse(text: &str, profile: &str) -> Option<Credentials> {
    let section = |line: &str| {
        let name = line.trim().strip_prefix('[')?.split(']').next()?;
        Some(name.trim().to_owned())
    };
    let mut lines = text.lines().skip_while(|line| section(line).as_deref() != Some(profile)).skip(1);
    let (mut key, mut secret, mut token) = (None, None, None);
    for line in lines.by_ref().take_while(|line| section(line).is_none()) {
        let Some((name, value)) = line.split_once('=') else { continue };
        let value = Some(value.trim().to_owned()).filter(|value| !value.is_empty());
        match name.trim().to_ascii_lowercase().as_str() {
            "aws_access_key_id" => key = value,
            "aws_secret_access_key" => secret = value,
            "aws_session_token" => token = value,
            _ => {}
        }
    }
    Some(match token {
        Some(token) => Credentials::new_with_token(key?, secret?, token),
        None => Credentials::new(key?, secret?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_file_does_not_hide_existing_credentials() {
        let home = tempfile::tempdir().unwrap();
        let [default, in_home, other] =
            ["s3.credentials", ".aws/credentials", "other"].map(|name| home.path().join(name));
        let chosen = || {
            [None, Some(&default), Some(&other)]
                .map(|named| choose_file(named.cloned(), &default, Some(home.path())))
        };
        assert_eq!(chosen().each_ref(), [&default, &default, &other]);
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(&in_home, "").unwrap();
        assert_eq!(chosen().each_ref(), [&in_home, &in_home, &other]);
        fs::write(&default, "").unwrap();
        assert_eq!(chosen().each_ref(), [&default, &default, &other]);
    }

    #[test]
    fn each_profile_has_its_own_keys() {
        let text = "# mine\n[default]\naws_access_key_id = one\naws_secret_access_key=a/b=\n\n[ gateway ]\n\
                    AWS_ACCESS_KEY_ID=two\naws_secret_access_key = c\naws_session_token = t\n[empty]\n";
        let found = |profile| {
            let keys = parse(text, profile)?;
            Some((keys.key().to_owned(), keys.secret().to_owned(), keys.token().map(str::to_owned)))
        };
        assert_eq!(found("default"), Some(("one".to_owned(), "a/b=".to_owned(), None)));
        assert_eq!(found("gateway"), Some(("two".to_owned(), "c".to_owned(), Some("t".to_owned()))));
        assert_eq!((found("empty"), found("other")), (None, None));
    }
}
