//! One signature, with whichever mechanism the token offers for it.

use std::sync::{Condvar, Mutex, PoisonError};

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsPssParams};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::Slot;
use cryptoki::types::AuthPin;

use super::{Error, Login, MAX_SESSIONS, classify_error};
use crate::files::der;
use crate::pki::signature_scheme::{Hash, Scheme};

/// The mechanisms that make the signature, each with its input: one that hashes, and one that takes the digest.
fn mechanisms(scheme: Scheme, hash: Hash, message: &[u8]) -> Vec<(Mechanism<'static>, Vec<u8>)> {
    use Mechanism as M;
    let (digest, message) = (hash.of(&[message]).as_ref().to_vec(), message.to_vec());
    match scheme {
        Scheme::Ed25519 => vec![(M::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure)), message)],
        Scheme::Ecdsa => {
            vec![(hash.select([M::EcdsaSha256, M::EcdsaSha384, M::EcdsaSha512]), message), (M::Ecdsa, digest)]
        }
        Scheme::Rsa => {
            let digest_info =
                der::sequence(&[&der::sequence(&[hash.oid(), der::NULL]), &der::octets(&digest)]);
            vec![
                (hash.select([M::Sha256RsaPkcs, M::Sha384RsaPkcs, M::Sha512RsaPkcs]), message),
                (M::RsaPkcs, digest_info),
            ]
        }
        Scheme::RsaPss { salt } => {
            let parameters = PkcsPssParams {
                hash_alg: hash.select([MechanismType::SHA256, MechanismType::SHA384, MechanismType::SHA512]),
                mgf: hash.select([
                    PkcsMgfType::MGF1_SHA256,
                    PkcsMgfType::MGF1_SHA384,
                    PkcsMgfType::MGF1_SHA512,
                ]),
                s_len: std::ffi::c_ulong::from(salt).into(),
            };
            let hashing = hash.select([M::Sha256RsaPkcsPss, M::Sha384RsaPkcsPss, M::Sha512RsaPkcsPss]);
            vec![(hashing(parameters), message), (M::RsaPkcsPss(parameters), digest)]
        }
    }
}

pub(super) struct Connection {
    /// Concurrent calls open further sessions, and close them at once, since a token may allow only a few in all.
    main_session: Mutex<Session>,
    call_count: Mutex<usize>,
    call_ended: Condvar,
    context: Pkcs11,
    slot: Slot,
    key: ObjectHandle,
    pub(super) needs_pin_per_signature: bool,
}

impl Connection {
    pub(super) fn new(Login { context, slot, session }: Login, key: ObjectHandle) -> Self {
        let attributes =
            session.get_attributes(key, &[AttributeType::AlwaysAuthenticate]).unwrap_or_default();
        Self {
            main_session: Mutex::new(session),
            call_count: Mutex::new(0),
            call_ended: Condvar::new(),
            context,
            slot,
            key,
            needs_pin_per_signature: attributes.contains(&Attribute::AlwaysAuthenticate(true)),
        }
    }

    /// Waits while [`MAX_SESSIONS`] other calls sign.
    pub(super) fn sign(
        &self,
        scheme: Scheme,
        hash: Hash,
        message: &[u8],
        pin: &AuthPin,
    ) -> Result<Vec<u8>, Error> {
        let call_count = || self.call_count.lock().unwrap_or_else(PoisonError::into_inner);
        let waiting = self.call_ended.wait_while(call_count(), |count| *count >= MAX_SESSIONS);
        *waiting.unwrap_or_else(PoisonError::into_inner) += 1;
        let sign = |session: &Session| self.sign_in(session, scheme, hash, message, pin);
        let result = if let Ok(session) = self.main_session.try_lock() {
            sign(&session)
        } else if let Ok(session) = self.context.open_ro_session(self.slot) {
            sign(&session)
        } else {
            sign(&self.main_session.lock().unwrap_or_else(PoisonError::into_inner))
        };
        *call_count() -= 1;
        self.call_ended.notify_one();
        result
    }

    fn sign_in(
        &self,
        session: &Session,
        scheme: Scheme,
        hash: Hash,
        message: &[u8],
        pin: &AuthPin,
    ) -> Result<Vec<u8>, Error> {
        let mut mechanisms = mechanisms(scheme, hash, message);
        // Try the mechanism that takes a digest first, since few tokens hash for ECDSA.
        if scheme == Scheme::Ecdsa && !self.needs_pin_per_signature {
            mechanisms.reverse();
        }
        let mut result = Err(Pkcs11Error::NotSupported);
        for (mechanism, input) in mechanisms {
            result = self.sign_with(session, &mechanism, &input, pin);
            if !matches!(result, Err(Pkcs11Error::Pkcs11(RvError::MechanismInvalid, _))) {
                break;
            }
        }
        match result {
            Ok(signature) if scheme == Scheme::Ecdsa => {
                let (r, s) = signature.split_at(signature.len() / 2);
                Ok(der::sequence(&[&der::integer(r), &der::integer(s)]))
            }
            Err(Pkcs11Error::Pkcs11(RvError::OperationNotInitialized | RvError::FunctionNotSupported, _))
                if self.needs_pin_per_signature =>
            {
                Err(Error::Configuration(
                    "the key requires the PIN for each signature (CKA_ALWAYS_AUTHENTICATE), which is supported only if \
                     the token offers multi-part signing for it"
                        .to_owned(),
                ))
            }
            result => result.map_err(classify_error),
        }
    }

    fn sign_with(
        &self,
        session: &Session,
        mechanism: &Mechanism<'_>,
        input: &[u8],
        pin: &AuthPin,
    ) -> Result<Vec<u8>, Pkcs11Error> {
        if !self.needs_pin_per_signature {
            return session.sign(mechanism, self.key, input);
        }
        // The login must come between C_SignInit and C_Sign, which `cryptoki` only calls together. So sign in parts.
        session.sign_init(mechanism, self.key)?;
        session.login(UserType::ContextSpecific, Some(pin))?;
        session.sign_update(input)?;
        session.sign_final()
    }
}
