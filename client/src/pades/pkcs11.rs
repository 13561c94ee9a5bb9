//! Signing with a key in an HSM.

use std::path::{Path, PathBuf};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use ring::digest::{SHA256, digest};

use super::signing_key::Algorithm;
use super::{Error, der};

/// A key on a token, and the session to it if there is one.
pub(super) struct HsmKey {
    module: PathBuf,
    token_label: String,
    key_label: String,
    pin: AuthPin,
    is_pin_rejected: bool,
    connection: Option<Connection>,
}

/// The fields are dropped in this order.
struct Connection {
    session: Session,
    key: ObjectHandle,
    _library: Library,
}

/// An initialized module. Many look for tokens only then, so it is finalized after a failure.
struct Library {
    context: Pkcs11,
    /// False if other code in this process had initialized it.
    is_owned: bool,
}

impl Drop for Library {
    fn drop(&mut self) {
        if self.is_owned {
            drop(self.context.clone().finalize());
        }
    }
}

impl HsmKey {
    pub(super) fn new(module: &Path, token_label: &str, key_label: &str, pin: &str) -> Self {
        Self {
            module: module.to_owned(),
            token_label: token_label.to_owned(),
            key_label: key_label.to_owned(),
            pin: AuthPin::from(pin),
            is_pin_rejected: false,
            connection: None,
        }
    }

    /// Signs `message`. This call blocks.
    pub(super) fn sign(&mut self, algorithm: Algorithm, message: &[u8]) -> Result<Vec<u8>, Error> {
        // A session that was kept may have ended meanwhile.
        if let Some(Ok(signature)) =
            self.connection.as_ref().map(|connection| connection.sign(algorithm, message))
        {
            return Ok(signature);
        }
        self.connection = None;
        let connection = self.connect()?;
        let signature = connection.sign(algorithm, message).map_err(classify)?;
        self.connection = Some(connection);
        Ok(signature)
    }

    fn connect(&mut self) -> Result<Connection, Error> {
        let rejected = || {
            Error::Configuration("the HSM rejected the PIN; it is not tried again until a restart".to_owned())
        };
        if self.is_pin_rejected {
            return Err(rejected());
        }
        let context = Pkcs11::new(&self.module).map_err(|error| {
            Error::Configuration(format!("cannot load the PKCS#11 module {}: {error}", self.module.display()))
        })?;
        let is_owned = match context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Err(Pkcs11Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => false,
            other => other.map(|()| true).map_err(classify)?,
        };
        let library = Library { context, is_owned };
        let mut slots = library.context.get_slots_with_token().map_err(classify)?.into_iter();
        let slot = slots.find(|slot| {
            library.context.get_token_info(*slot).is_ok_and(|info| info.label() == self.token_label)
        });
        // A token that is unplugged looks like a wrong label.
        let slot =
            slot.ok_or_else(|| Error::Unavailable(format!("the HSM has no token {:?}", self.token_label)))?;
        let session = library.context.open_ro_session(slot).map_err(classify)?;
        match session.login(UserType::User, Some(&self.pin)) {
            Ok(()) | Err(Pkcs11Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {}
            Err(Pkcs11Error::Pkcs11(
                RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange,
                _,
            )) => {
                self.is_pin_rejected = true;
                return Err(rejected());
            }
            Err(error) => return Err(classify(error)),
        }
        let wanted = [
            Attribute::Class(ObjectClass::PRIVATE_KEY),
            Attribute::Label(self.key_label.clone().into_bytes()),
        ];
        match session.find_objects(&wanted).map_err(classify)?.as_slice() {
            &[key] => Ok(Connection { session, key, _library: library }),
            keys => Err(Error::Configuration(format!(
                "the PKCS #11 token {:?} has {} private keys with the label {:?}; expected one",
                self.token_label,
                keys.len(),
                self.key_label
            ))),
        }
    }
}

impl Connection {
    fn sign(&self, algorithm: Algorithm, message: &[u8]) -> Result<Vec<u8>, Pkcs11Error> {
        match algorithm {
            Algorithm::Rsa => self.session.sign(&Mechanism::Sha256RsaPkcs, self.key, message),
            Algorithm::P256 => {
                // Not all tokens hash for ECDSA. They return r and s side by side.
                let raw =
                    self.session.sign(&Mechanism::Ecdsa, self.key, digest(&SHA256, message).as_ref())?;
                let (r, s) = raw.split_at(raw.len() / 2);
                Ok(der::sequence(&[&der::integer(r), &der::integer(s)]))
            }
        }
    }
}

fn classify(error: Pkcs11Error) -> Error {
    use RvError::{KeyFunctionNotPermitted, KeyTypeInconsistent, MechanismInvalid, PinExpired, PinLocked};
    match error {
        Pkcs11Error::Pkcs11(
            code
            @ (KeyFunctionNotPermitted | KeyTypeInconsistent | MechanismInvalid | PinExpired | PinLocked),
            _,
        ) => Error::Configuration(format!("the HSM refuses to sign with this key and PIN: {code:?}")),
        Pkcs11Error::Pkcs11(code, function) => {
            Error::Unavailable(format!("the HSM failed in {function:?}: {code:?}"))
        }
        other => Error::Unavailable(format!("the HSM failed: {other}")),
    }
}
