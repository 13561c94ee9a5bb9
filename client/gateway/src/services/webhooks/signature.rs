//! Signatures of the Standard Webhooks specification, version 1.0.0: HMAC-SHA-256 with a secret for each endpoint.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost_proto::os_rng;
use hmac::{Hmac, KeyInit as _, Mac as _};
use rand::Rng as _;
use sha2::Sha256;
use zeroize::Zeroizing;

const SECRET_PREFIX: &str = "whsec_";

/// Generates a secret in the format that receivers' libraries expect.
pub(crate) fn new_secret() -> Zeroizing<String> {
    let mut secret = Zeroizing::new([0; 32]);
    os_rng().fill_bytes(secret.as_mut());
    Zeroizing::new(format!("{SECRET_PREFIX}{}", BASE64_STANDARD.encode(*secret)))
}

/// The value of `webhook-signature` for this message; `None` if the secret is malformed.
pub(crate) fn sign(secret: &str, id: &str, seconds: u64, body: &str) -> Option<String> {
    let secret = Zeroizing::new(BASE64_STANDARD.decode(secret.strip_prefix(SECRET_PREFIX)?).ok()?);
    let mut mac = Hmac::<Sha256>::new_from_slice(&secret).ok()?;
    mac.update(format!("{id}.{seconds}.{body}").as_bytes());
    Some(format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_specifications_example_is_signed_alike() {
        // From the reference libraries' tests.
        let signature = sign(
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            r#"{"test": 2432232314}"#,
        );
        assert_eq!(signature.as_deref(), Some("v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="));
        assert_ne!(new_secret(), new_secret());
    }
}
