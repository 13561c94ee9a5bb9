//! Signing with a key in an HSM, for seals and for CAs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error as Pkcs11Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use fairpost_proto::ids::Digest;
use ring::digest::{SHA256, SHA384, digest};

use super::{Error, der};

/// A module's state is global to the process, so all keys in it share one lock: none must finalize the module while
/// another one signs.
static MODULES: Mutex<BTreeMap<PathBuf, Weak<Mutex<Module>>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy)]
pub(crate) enum KeyType {
    Rsa,
    P256,
    P384,
    Ed25519,
}

/// A key on a token.
pub(crate) struct HsmKey {
    path: PathBuf,
    module: Arc<Mutex<Module>>,
    token_label: String,
    key_label: String,
    pin: AuthPin,
    /// Identifies the token together with the PIN.
    login: Digest,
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

struct Connection {
    session: Session,
    key: ObjectHandle,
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

impl Library {
    fn load(path: &Path) -> Result<Self, Error> {
        let context = Pkcs11::new(path).map_err(|error| {
            Error::Configuration(format!("cannot load the PKCS#11 module {}: {error}", path.display()))
        })?;
        let is_owned = match context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Err(Pkcs11Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => false,
            other => other.map(|()| true).map_err(classify)?,
        };
        Ok(Self { context, is_owned })
    }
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
        let known = modules.entry(path.canonicalize().unwrap_or_else(|_| path.to_owned())).or_default();
        let module = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&module);
        Self {
            path: path.to_owned(),
            module,
            token_label: token_label.to_owned(),
            key_label: key_label.to_owned(),
            pin: AuthPin::from(pin),
            login: Digest::of_parts(&[token_label.as_bytes(), &[0], pin.as_bytes()]),
        }
    }

    /// Signs `message`. This call blocks.
    pub(crate) fn sign(&self, key_type: KeyType, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut module = self.module.lock().unwrap_or_else(PoisonError::into_inner);
        let id = (self.login, self.key_label.clone());
        match module.connections.get(&id).map(|connection| connection.sign(key_type, message)) {
            Some(Ok(signature)) => return Ok(signature),
            // A session that was kept may have ended meanwhile.
            Some(Err(_)) => module.reset(),
            None => {}
        }
        let signed = self.connect(&mut module).and_then(|connection| {
            let signature = connection.sign(key_type, message).map_err(classify)?;
            module.connections.insert(id, connection);
            Ok(signature)
        });
        signed.inspect_err(|_| module.reset())
    }

    /// Generates the key on the token, and returns its public point.
    pub(crate) fn generate_p256(&self) -> Result<Vec<u8>, Error> {
        const POINT_BYTES: usize = 65;
        let mut module = self.module.lock().unwrap_or_else(PoisonError::into_inner);
        let session = self.log_in(&mut module, true)?;
        if !self.find(&session)?.is_empty() {
            return Err(Error::Configuration(format!("the HSM already has a key {:?}", self.key_label)));
        }
        let label = self.key_label.as_bytes();
        let both = [Attribute::Token(true), Attribute::Label(label.to_vec()), Attribute::Id(label.to_vec())];
        let public = [Attribute::EcParams(der::oid::P256.to_vec()), Attribute::Verify(true)];
        let private = [
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Sign(true),
        ];
        let (public, private) = ([&both[..], &public].concat(), [&both[..], &private].concat());
        let (public, _) =
            session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private).map_err(classify)?;
        let point = match session.get_attributes(public, &[AttributeType::EcPoint]).map_err(classify)?.first()
        {
            // Most tokens wrap it in an OCTET STRING.
            Some(Attribute::EcPoint(point)) => point.last_chunk::<POINT_BYTES>().map(|point| point.to_vec()),
            _ => None,
        };
        point.ok_or_else(|| Error::Configuration("the HSM returned no public key".to_owned()))
    }

    fn connect(&self, module: &mut Module) -> Result<Connection, Error> {
        let session = self.log_in(module, false)?;
        match self.find(&session)?.as_slice() {
            &[key] => Ok(Connection { session, key }),
            keys => Err(Error::Configuration(format!(
                "the PKCS #11 token {:?} has {} private keys with the label {:?}; expected one",
                self.token_label,
                keys.len(),
                self.key_label
            ))),
        }
    }

    fn find(&self, session: &Session) -> Result<Vec<ObjectHandle>, Error> {
        let label = Attribute::Label(self.key_label.clone().into_bytes());
        session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY), label]).map_err(classify)
    }

    fn log_in(&self, module: &mut Module, is_writing: bool) -> Result<Session, Error> {
        let rejected = || {
            Error::Configuration("the HSM rejected the PIN; it is not tried again until a restart".to_owned())
        };
        if module.rejected_logins.contains(&self.login) {
            return Err(rejected());
        }
        let library = module.library.take().map_or_else(|| Library::load(&self.path), Ok)?;
        let context = &module.library.insert(library).context;
        let mut slots = context.get_slots_with_token().map_err(classify)?.into_iter();
        let slot = slots
            .find(|slot| context.get_token_info(*slot).is_ok_and(|info| info.label() == self.token_label));
        // A token that is unplugged looks like a wrong label.
        let slot =
            slot.ok_or_else(|| Error::Unavailable(format!("the HSM has no token {:?}", self.token_label)))?;
        let session = if is_writing { context.open_rw_session(slot) } else { context.open_ro_session(slot) };
        let session = session.map_err(classify)?;
        match session.login(UserType::User, Some(&self.pin)) {
            Ok(()) | Err(Pkcs11Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(session),
            Err(Pkcs11Error::Pkcs11(
                RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange,
                _,
            )) => {
                module.rejected_logins.insert(self.login);
                Err(rejected())
            }
            Err(error) => Err(classify(error)),
        }
    }
}

impl Connection {
    fn sign(&self, key_type: KeyType, message: &[u8]) -> Result<Vec<u8>, Pkcs11Error> {
        let hash = match key_type {
            KeyType::Rsa => return self.session.sign(&Mechanism::Sha256RsaPkcs, self.key, message),
            KeyType::Ed25519 => {
                let mechanism = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
                return self.session.sign(&mechanism, self.key, message);
            }
            KeyType::P256 => &SHA256,
            KeyType::P384 => &SHA384,
        };
        // Not all tokens hash for ECDSA. They return r and s side by side.
        let raw = self.session.sign(&Mechanism::Ecdsa, self.key, digest(hash, message).as_ref())?;
        let (r, s) = raw.split_at(raw.len() / 2);
        Ok(der::sequence(&[&der::integer(r), &der::integer(s)]))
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
