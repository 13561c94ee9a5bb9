//! Postfix's login, without which the gateway certifies no mail: LMTP's AUTH, with a secret that both have.
//!
//! The only mechanism is CRAM-MD5 (RFC 2195). With PLAIN, any local user could listen on the port while the gateway
//! restarts, and Postfix would hand him the secret. The secret's file is read for each login, so that a repair needs no
//! restart.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::internal::secret_file;
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::reply::Reply;
use crate::config::Config;
use crate::model::random_id;

const SCRIPT: &str = "/usr/share/fairpost/postfix/add-login.sh";
/// The file that [`SCRIPT`] uses without an argument.
const SCRIPT_DEFAULT_FILE: &str = "/etc/fairpost-gateway/submission.secret";
const MIN_SECRET_BYTES: usize = 32;

pub(crate) struct LoginSecret(Zeroizing<String>);

impl LoginSecret {
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let secret = Zeroizing::new(secret_file::read(path)?.trim().to_owned());
        ensure!(
            secret.len() >= MIN_SECRET_BYTES,
            "{} has fewer than {MIN_SECRET_BYTES} characters",
            path.display()
        );
        Ok(Self(secret))
    }

    /// The content of Postfix's `lmtp_sasl_password_maps`, as `add-login.sh` writes it.
    pub(crate) fn postfix_table(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("/^/ postfix:{}\n", *self.0))
    }

    /// The client's response to a challenge. Both are in base64.
    pub(crate) fn respond(&self, challenge: &str) -> anyhow::Result<String> {
        let mac =
            Hmac::<Md5>::new_from_slice(self.0.as_bytes())?.chain_update(BASE64_STANDARD.decode(challenge)?);
        Ok(BASE64_STANDARD.encode(format!("postfix {}", hex::encode(mac.finalize().into_bytes()))))
    }

    pub(super) fn is_valid_response(&self, challenge: &str, response: &[u8]) -> bool {
        self.respond(challenge).is_ok_and(|expected| expected.as_bytes().ct_eq(response.trim_ascii()).into())
    }
}

/// A challenge that never repeats, in base64.
pub(super) fn new_challenge(config: &Config) -> String {
    BASE64_STANDARD.encode(format!("<{}@{}>", random_id(), config.domain))
}

/// What to do if the secret is missing or unreadable, or Postfix does not present it.
pub(crate) fn repair_advice(config: &Config) -> String {
    let path = config.login_secret_file();
    let path = std::path::absolute(&path).unwrap_or(path).display().to_string();
    let argument = if path == SCRIPT_DEFAULT_FILE {
        String::new()
    } else {
        format!(" '{}'", path.replace('\'', r"'\''"))
    };
    format!(
        "run `sh {SCRIPT}{argument}` as root on Postfix's machine; every gateway needs a copy of the same \
         secret, owned by its user with mode 0600"
    )
}

/// Logs why a client may not submit mail, and returns the reply. That is temporary, so that Postfix keeps the mail.
pub(super) fn deferral(config: &Config, code: u16, cause: &str) -> Reply {
    let advice = repair_advice(config);
    tracing::warn!("deferring submissions, because {cause}: {advice}");
    Reply::new(code, "4.7.0", format!("{cause}: the provider has to {advice}"))
}

/// Whether this machine has the plugin of Cyrus SASL that Postfix needs to log in.
pub(crate) fn is_sasl_plugin_installed() -> bool {
    let entries = |directory: &Path| std::fs::read_dir(directory).into_iter().flatten().flatten();
    let architectures = entries(Path::new("/usr/lib")).map(|entry| entry.path());
    let directories = architectures.chain(["/usr/lib", "/usr/lib64"].map(PathBuf::from));
    let mut plugins = directories.flat_map(|directory| entries(&directory.join("sasl2")));
    plugins.any(|plugin| plugin.file_name().as_encoded_bytes().starts_with(b"libcrammd5.so"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_is_that_of_rfc_2195() {
        let secret = LoginSecret("tanstaaftanstaaf".to_owned().into());
        let response = secret.respond("PDE4OTYuNjk3MTcwOTUyQHBvc3RvZmZpY2UucmVzdG9uLm1jaS5uZXQ+").unwrap();
        assert_eq!(BASE64_STANDARD.decode(response).unwrap(), b"postfix b913a602c7eda7a495b4e6e7334d3890");
    }
}
