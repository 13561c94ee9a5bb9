//! Identities and cards.

use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;

use fairpost::ca::{Ca, Role};
use fairpost::internal::address;
use fairpost::internal::certificates::{self, CertificateBundle};
use fairpost::{Card, ca};
use fairpost_proto::armor;
use pyo3::prelude::*;

use crate::error::{Result, saved_text};
use crate::fork_safe_runtime::inline;
use crate::stream::InputSource;

/// How long a certificate from a development CA is valid.
const DAYS: u32 = 365;

#[pyclass(module = "fairpost._native", frozen)]
pub(crate) struct Identity(pub(crate) Arc<fairpost::Identity>);

#[pymethods]
impl Identity {
    #[staticmethod]
    fn generate(py: Python<'_>, address: &str, ca: Option<PathBuf>) -> Result<Self> {
        inline(py, || {
            let mut identity = fairpost::Identity::generate(address::read(address)?);
            if let Some(directory) = ca {
                let issuer = InputSource::Path(directory.join(ca::CERTIFICATE));
                let (mut bundle, key, now) = (bundle([issuer])?, identity.verifying_key(), fairpost::now());
                let issued = Ca::new(&directory).issue(identity.address(), &key, Role::User, DAYS, now)?;
                bundle.extend(CertificateBundle::read(issued.as_bytes())?);
                identity.certify(&bundle, None, now)?;
            }
            Ok(Self(Arc::new(identity)))
        })
    }

    #[staticmethod]
    fn load(py: Python<'_>, path: PathBuf) -> Result<Self> {
        inline(py, || Ok(Self(Arc::new(fairpost::Identity::load(&path)?))))
    }

    #[staticmethod]
    fn from_secret(py: Python<'_>, secret: &[u8]) -> Result<Self> {
        inline(py, || Ok(Self(Arc::new(fairpost::Identity::from_secret_text(&armor::secret_text(secret))?))))
    }

    fn to_secret(&self) -> Result<String> {
        Ok(self.0.to_secret_text()?.as_str().to_owned())
    }

    fn save(&self, py: Python<'_>, path: PathBuf, overwrite: bool) -> Result<()> {
        inline(py, || Ok(if overwrite { self.0.save(&path) } else { self.0.create(&path) }?))
    }

    fn certificate_request(&self) -> Result<String> {
        Ok(self.0.request_csr()?)
    }

    /// Returns a copy, since running jobs share this one.
    fn certified(&self, py: Python<'_>, certificates: Vec<InputSource>) -> Result<Self> {
        inline(py, || {
            let mut copy = fairpost::Identity::from_secret_text(&self.0.to_secret_text()?)?;
            copy.certify(&bundle(certificates)?, None, fairpost::now())?;
            Ok(Self(Arc::new(copy)))
        })
    }

    fn card(&self, py: Python<'_>) -> Result<String> {
        inline(py, || Ok(self.0.card(fairpost::now())?))
    }

    fn address(&self) -> &str {
        self.0.address().as_str()
    }

    fn expires(&self) -> Option<u64> {
        self.0.chain().ok().map(|chain| chain.not_after().millis())
    }
}

fn bundle(sources: impl IntoIterator<Item = InputSource>) -> Result<CertificateBundle> {
    let mut bundle = CertificateBundle::default();
    for source in sources {
        let mut bytes = Vec::new();
        source.open()?.take(certificates::MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        bundle.extend(CertificateBundle::read(&bytes)?);
    }
    Ok(bundle)
}

/// Returns the card's address and its text.
#[pyfunction]
pub(crate) fn read_card(py: Python<'_>, source: InputSource) -> Result<(String, String)> {
    inline(py, || {
        let text = saved_text(source.open()?, "CARD")?;
        let address = Card::parse(&text)?.address().to_string();
        // The file may contain other blocks, such as a key, which must not be passed on with the card.
        let cards = armor::labelled(&text).into_iter().filter(|(label, _)| label == armor::CARD);
        Ok((address, cards.map(|(label, bytes)| armor::encode(&label, &bytes)).collect()))
    })
}
