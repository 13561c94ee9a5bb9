//! Sessions: a browser that has entered a code may read one mail for an hour.
//!
//! A session is identified by a cookie of 256 random bits; the database has the cookie's digest.

use fairpost::Timestamp;
use fairpost_proto::os_rng;
use rand::Rng as _;
use sha2::{Digest as _, Sha256};

use crate::frontends::pages::one_time_codes::HOUR;
use crate::model::PickupLink;
use crate::storage::store::{self, Store};

const COOKIE: &str = "fairpost-mail";

/// Starts a session for this mail, and returns the cookie's value.
pub(super) async fn begin(store: &Store, link: &PickupLink, now: Timestamp) -> store::Result<String> {
    let mut secret = [0; 32];
    os_rng().fill_bytes(&mut secret);
    let secret = hex::encode(secret);
    store.add_session(&digest(&secret), link, now.plus(HOUR)).await?;
    Ok(secret)
}

/// Whether the browser with this `Cookie` header may read this mail.
pub(super) async fn is_open(
    store: &Store,
    link: &PickupLink,
    cookies: &str,
    now: Timestamp,
) -> store::Result<bool> {
    for secret in secrets(cookies) {
        if store.has_session(&digest(secret), link, now).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The `Set-Cookie` header that starts a session, or ends it (`None`). The cookie is restricted to `path`.
pub(super) fn cookie(secret: Option<&str>, path: &str, is_https: bool) -> String {
    let seconds = if secret.is_some() { HOUR.millis() / 1000 } else { 0 };
    let secure = if is_https { "; Secure" } else { "" };
    // Lax, not Strict: otherwise a recipient who opens the link from webmail would need a new code.
    format!(
        "{COOKIE}={}; Path={path}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}",
        secret.unwrap_or_default()
    )
}

/// The values of the session cookie. There may be several: other sites of the parent domain can set it too.
fn secrets(cookies: &str) -> Vec<&str> {
    const MAX_SESSION_COOKIES: usize = 8;
    let values =
        cookies.split(';').filter_map(|cookie| cookie.trim().strip_prefix(COOKIE)?.strip_prefix('='));
    values.take(MAX_SESSION_COOKIES).collect()
}

fn digest(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}
