//! Signing with a key in an HSM, for seals and for CAs.

mod mechanism;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::Slot;
use cryptoki::types::AuthPin;
use fairpost_proto::ids::Digest;

use super::signature_scheme::{Hash, Scheme};
use mechanism::Connection;

/// A module's state is global to the process, so all keys in it share one lock: none must finalize the module while
/// another one signs.
static MODULES: Mutex<BTreeMap<PathBuf, Weak<RwLock<Module>>>> = Mutex::new(BTreeMap::new());

/// How many signatures one key makes at once, each in a session of its own.
pub(crate) const MAX_SESSIONS: usize = 8;

const P256_OID: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x03\x01\x07";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Configuration(String),
    #[error("the HSM rejected the PIN; it is not tried again until a restart")]
    PinRejected,
}

/// Tells whether a signature is from the key that is meant.
type Verifier<'v> = &'v dyn Fn(&[u8]) -> bool;

/// A key on a token.
pub(crate) struct HsmKey {
    path: PathBuf,
    module: Arc<RwLock<Module>>,
    token_label: String,
    key_label: String,
    pin: AuthPin,
    /// Identifies the token together with the PIN.
    login_id: Digest,
}

/// The fields are dropped in this order.
#[derive(Default)]
struct Module {
    /// By login and key label.
    connections: BTreeMap<(Digest, String), Connection>,
    library: Option<Library>,
    /// Shared, because one attempt for each of three keys would lock the token.
    rejected_logins: BTreeSet<Digest>,
}

/// An initialized module. Many modules detect tokens only while they initialize, so it is finalized after a failure.
struct Library {
    context: Pkcs11,
    /// False if other code in this process had initialized it.
    must_finalize: bool,
}

impl Drop for Library {
    fn drop(&mut self) {
        if self.must_finalize {
            drop(self.context.clone().finalize());
        }
    }
}

impl Library {
    fn load(path: &Path) -> Result<Self, Error> {
        let context = Pkcs11::new(path).map_err(|error| {
            Error::Configuration(format!("cannot load the PKCS#11 module {}: {error}", path.display()))
        })?;
        let must_finalize = match context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Err(Pkcs11Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => false,
            other => other.map(|()| true).map_err(classify_error)?,
        };
        Ok(Self { context, must_finalize })
    }
}

/// A token stays logged in, also for further sessions, as long as one of its sessions is open.
struct Login {
    context: Pkcs11,
    slot: Slot,
    session: Session,
}

impl Module {
    fn reset(&mut self) {
        self.connections.clear();
        self.library = None;
    }
}

impl HsmKey {
    pub(crate) fn new(path: &Path, token_label: &str, key_label: &str, pin: &str) -> Self {
        let mut modules = MODULES.lock().unwrap_or_else(PoisonError::into_inner);
        let shared_module =
            modules.entry(path.canonicalize().unwrap_or_else(|_| path.to_owned())).or_default();
        let module = shared_module.upgrade().unwrap_or_default();
        *shared_module = Arc::downgrade(&module);
        Self {
            path: path.to_owned(),
            module,
            token_label: token_label.to_owned(),
            key_label: key_label.to_owned(),
            pin: AuthPin::from(pin),
            login_id: Digest::of_parts(&[token_label.as_bytes(), &[0], pin.as_bytes()]),
        }
    }

    /// Signs `message`, and blocks meanwhile. If several keys have the label, as after a certificate's renewal,
    /// `verifier` picks the one whose signature it accepts.
    pub(crate) fn sign(
        &self,
        scheme: Scheme,
        hash: Hash,
        message: &[u8],
        verifier: Option<Verifier<'_>>,
    ) -> Result<Vec<u8>, Error> {
        let sign = |connection: &Connection| {
            let signature = connection.sign(scheme, hash, message, &self.pin)?;
            if verifier.is_some_and(|verifies| !verifies(&signature)) {
                let label = &self.key_label;
                return Err(Error::Configuration(format!(
                    "the certificate does not belong to the key {label:?} in the HSM"
                )));
            }
            Ok(signature)
        };
        let connection_id = (self.login_id, self.key_label.clone());
        let shared_module = self.module.read().unwrap_or_else(PoisonError::into_inner);
        // Concurrent attempts with a wrong PIN could lock the token.
        let connection = shared_module.connections.get(&connection_id);
        if let Some(Ok(signature)) =
            connection.filter(|connection| !connection.needs_pin_per_signature).map(sign)
        {
            return Ok(signature);
        }
        drop(shared_module);
        let mut module = self.module.write().unwrap_or_else(PoisonError::into_inner);
        let result = match module.connections.get(&connection_id).map(sign) {
            Some(result @ (Ok(_) | Err(Error::PinRejected))) => result,
            cached_attempt => {
                // The cached session may have ended, so initialize the module again.
                if cached_attempt.is_some() {
                    module.reset();
                }
                self.connect(&mut module, verifier.is_some(), sign)
            }
        };
        if matches!(result, Err(Error::PinRejected)) {
            module.rejected_logins.insert(self.login_id);
        }
        result.inspect_err(|_| module.reset())
    }

    /// Generates the key on the token, and returns its public point.
    pub(crate) fn generate_p256(&self) -> Result<Vec<u8>, Error> {
        const POINT_BYTES: usize = 65;
        let mut module = self.module.write().unwrap_or_else(PoisonError::into_inner);
        let session = self.log_in(&mut module, true)?.session;
        if !self.find_keys(&session)?.is_empty() {
            return Err(Error::Configuration(format!("the HSM already has a key {:?}", self.key_label)));
        }
        let label = self.key_label.as_bytes();
        let common =
            [Attribute::Token(true), Attribute::Label(label.to_vec()), Attribute::Id(label.to_vec())];
        let public = [Attribute::EcParams(P256_OID.to_vec()), Attribute::Verify(true)];
        let private = [
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Sign(true),
        ];
        let (public, private) = ([&common[..], &public].concat(), [&common[..], &private].concat());
        let (public, _) = session
            .generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private)
            .map_err(classify_error)?;
        let point = match session
            .get_attributes(public, &[AttributeType::EcPoint])
            .map_err(classify_error)?
            .first()
        {
            // Most tokens wrap it in an OCTET STRING.
            Some(Attribute::EcPoint(point)) => point.last_chunk::<POINT_BYTES>().map(|point| point.to_vec()),
            _ => None,
        };
        point.ok_or_else(|| Error::Configuration("the HSM returned no public key".to_owned()))
    }

    /// Keeps a connection to the first key with which `sign` succeeds.
    fn connect(
        &self,
        module: &mut Module,
        allows_several_keys: bool,
        sign: impl Fn(&Connection) -> Result<Vec<u8>, Error>,
    ) -> Result<Vec<u8>, Error> {
        let session = self.log_in(module, false)?.session;
        let keys = self.find_keys(&session)?;
        let mut failure = Error::Configuration(format!(
            "the PKCS #11 token {:?} has {} private keys with the label {:?}; expected one",
            self.token_label,
            keys.len(),
            self.key_label
        ));
        for &key in keys.iter().filter(|_| allows_several_keys || keys.len() == 1) {
            // A failed attempt may leave its operation active, so each gets its own session.
            let connection = Connection::new(self.log_in(module, false)?, key);
            match sign(&connection) {
                Ok(signature) => {
                    module.connections.insert((self.login_id, self.key_label.clone()), connection);
                    return Ok(signature);
                }
                Err(Error::PinRejected) => return Err(Error::PinRejected),
                Err(_) if matches!(failure, Error::Unavailable(_)) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    fn find_keys(&self, session: &Session) -> Result<Vec<ObjectHandle>, Error> {
        let label = Attribute::Label(self.key_label.clone().into_bytes());
        session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY), label]).map_err(classify_error)
    }

    fn log_in(&self, module: &mut Module, is_writing: bool) -> Result<Login, Error> {
        if module.rejected_logins.contains(&self.login_id) {
            return Err(Error::PinRejected);
        }
        let library = module.library.take().map_or_else(|| Library::load(&self.path), Ok)?;
        let context = &module.library.insert(library).context;
        let mut slots = context.get_slots_with_token().map_err(classify_error)?.into_iter();
        let slot = slots
            .find(|slot| context.get_token_info(*slot).is_ok_and(|info| info.label() == self.token_label));
        // A token that is unplugged looks like a wrong label.
        let slot =
            slot.ok_or_else(|| Error::Unavailable(format!("the HSM has no token {:?}", self.token_label)))?;
        let session = if is_writing { context.open_rw_session(slot) } else { context.open_ro_session(slot) };
        let session = session.map_err(classify_error)?;
        match session.login(UserType::User, Some(&self.pin)) {
            Ok(()) | Err(Pkcs11Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {
                Ok(Login { context: context.clone(), slot, session })
            }
            Err(Pkcs11Error::Pkcs11(
                RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange,
                _,
            )) => {
                module.rejected_logins.insert(self.login_id);
                Err(Error::PinRejected)
            }
            Err(error) => Err(classify_error(error)),
        }
    }
}

fn classify_error(error: Pkcs11Error) -> Error {
    use RvError::{KeyFunctionNotPermitted, KeyTypeInconsistent, MechanismInvalid, PinExpired, PinLocked};
    match error {
        Pkcs11Error::Pkcs11(RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange, _) => {
            Error::PinRejected
        }
        Pkcs11Error::Pkcs11(
            code @ (KeyFunctionNotPermitted
            | KeyTypeInconsistent
            | MechanismInvalid
            | RvError::MechanismParamInvalid
            | PinExpired
            | PinLocked),
            _,
        ) => Error::Configuration(format!("the HSM refuses to sign with this key and PIN: {code:?}")),
        Pkcs11Error::Pkcs11(code, function) => {
            Error::Unavailable(format!("the HSM failed in {function:?}: {code:?}"))
        }
        other => Error::Unavailable(format!("the HSM failed: {other}")),
    }
}
