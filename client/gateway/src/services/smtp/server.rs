//! Where the relay is, and how a connection to it is secured.
//!
//! Unless TLS is switched off, neither a password nor a mail is sent before the server's certificate has been verified.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use fairpost::internal::secret_file;
use fairpost_proto::armor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use zeroize::Zeroizing;

use super::connection::Connection;
use super::refusal::RelayFailure;
use crate::common::network;
use crate::config::{PostfixLogin, Relay as Settings, RelayTls};

/// The name in the certificate that `restrict-dkim.sh` creates.
const POSTFIX_TLS_NAME: &str = "fairpost-relay";
/// The user that `add-relay-login.sh` creates.
const POSTFIX_USERNAME: &str = "gateway";

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

pub(super) struct Server {
    /// Host and port.
    address: String,
    tls: Option<Tls>,
    /// User name and password. Only together with `tls`, as `from_settings` ensures.
    pub(super) login: Option<(String, Password)>,
    pub(super) ehlo_name: Option<String>,
    /// How many logins it has refused since it last accepted one.
    pub(super) refused_logins: AtomicU32,
}

pub(super) enum Password {
    Fixed(Zeroizing<String>),
    /// Read for each login, so that replacing the secret needs no restart.
    SecretFile(PathBuf),
}

impl Password {
    fn read(&self) -> io::Result<Zeroizing<String>> {
        Ok(Zeroizing::new(match self {
            Self::Fixed(password) => password.trim_end_matches(['\r', '\n']).to_owned(),
            Self::SecretFile(path) => {
                let secret = secret_file::read(path);
                let to_error = |error| io::Error::new(io::ErrorKind::PermissionDenied, format!("{error:#}"));
                secret.map_err(to_error)?.trim().to_owned()
            }
        }))
    }
}

struct Tls {
    connector: TlsConnector,
    name: ServerName<'static>,
    is_implicit: bool,
}

impl Server {
    pub(super) fn without_tls(address: SocketAddr) -> Self {
        Self {
            address: address.to_string(),
            tls: None,
            login: None,
            ehlo_name: None,
            refused_logins: AtomicU32::new(0),
        }
    }

    fn with_postfix_login(address: SocketAddr, login: &PostfixLogin) -> anyhow::Result<Self> {
        let connector = tls_connector(Some(&login.certificate))
            .with_context(|| login.certificate.display().to_string())?;
        Ok(Self {
            tls: Some(Tls { connector, name: POSTFIX_TLS_NAME.try_into()?, is_implicit: false }),
            login: Some((POSTFIX_USERNAME.to_owned(), Password::SecretFile(login.secret_file.clone()))),
            ..Self::without_tls(address)
        })
    }

    pub(super) fn from_settings(settings: &Settings) -> anyhow::Result<Self> {
        let login = match (&settings.username, &settings.password_file) {
            (Some(name), Some(file)) => {
                Some((name.clone(), Password::Fixed(secret_file::read(file).context("password_file")?)))
            }
            (None, None) => None,
            _ => bail!("set both username and password_file, or neither"),
        };
        let Some(address) = settings.host.clone() else {
            ensure!(
                login.is_none() && settings.tls.is_none() && settings.ca_file.is_none(),
                "tls, ca_file and username need host, such as \"smtp.example.com:587\""
            );
            return match &settings.postfix_login {
                Some(login) => Self::with_postfix_login(settings.address, login),
                None => Ok(Self::without_tls(settings.address)),
            };
        };
        let parsed = address.rsplit_once(':').and_then(|(name, port)| {
            ServerName::try_from(name.trim_matches(['[', ']']).to_owned()).ok().zip(port.parse::<u16>().ok())
        });
        let (name, port) = parsed.context("host must be NAME:PORT, such as \"smtp.example.com:587\"")?;
        let tls = match settings.tls {
            Some(RelayTls::None) if login.is_some() => {
                bail!("a password is sent only over TLS: remove tls = \"none\"")
            }
            Some(RelayTls::None) => None,
            mode => Some(Tls {
                connector: tls_connector(settings.ca_file.as_deref()).context("ca_file")?,
                name,
                is_implicit: mode.map_or(port == 465, |mode| mode == RelayTls::Implicit),
            }),
        };
        Ok(Self { address, tls, login, ehlo_name: None, refused_logins: AtomicU32::new(0) })
    }

    pub(super) async fn connect(&self, time_limit: Duration) -> Result<Connection, RelayFailure> {
        Box::pin(self.connect_and_log_in(time_limit)).await.map_err(|error| {
            // A refused login or a bad certificate lasts until the operator acts.
            if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData) {
                crate::common::metrics::relay_refused();
            }
            RelayFailure::from_connect_error(&self.address, &error)
        })
    }

    async fn handshake(&self, time_limit: Duration) -> io::Result<Connection> {
        let stream = timeout(time_limit, network::connect(&self.address)).await??;
        stream.set_nodelay(true)?;
        let ehlo_name = match (&self.ehlo_name, stream.local_addr()?.ip()) {
            (Some(name), _) => name.clone(),
            (None, IpAddr::V4(ip)) => format!("[{ip}]"),
            (None, IpAddr::V6(ip)) => format!("[IPv6:{ip}]"),
        };
        let mut stream: Box<dyn Stream> = Box::new(stream);
        let Some(tls) = &self.tls else { return Connection::greet(stream, &ehlo_name, time_limit).await };
        if !tls.is_implicit {
            stream = Connection::greet(stream, &ehlo_name, time_limit).await?.start_tls().await?;
        }
        stream = Box::new(timeout(time_limit, tls.connector.connect(tls.name.clone(), stream)).await??);
        match tls.is_implicit {
            true => Connection::greet(stream, &ehlo_name, time_limit).await,
            false => Connection::new(stream, time_limit).send_ehlo(&ehlo_name).await,
        }
    }

    async fn connect_and_log_in(&self, time_limit: Duration) -> io::Result<Connection> {
        let mut connection = self.handshake(time_limit).await?;
        if let Some((name, password)) = &self.login {
            connection.log_in(name, &password.read()?).await.inspect_err(|error| {
                let is_login_refused =
                    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Other);
                self.refused_logins.fetch_add(is_login_refused.into(), Relaxed);
            })?;
            self.refused_logins.store(0, Relaxed);
        }
        Ok(connection)
    }
}

fn tls_connector(ca_file: Option<&Path>) -> anyhow::Result<TlsConnector> {
    let certificates = match ca_file {
        Some(file) => CertificateDer::pem_slice_iter(armor::text(&std::fs::read(file)?).as_bytes())
            .collect::<Result<_, _>>()?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    ensure!(
        !roots.is_empty(),
        "no CA certificate in PEM was found, as UTF-8 or as UTF-16 with a byte order mark"
    );
    Ok(Arc::new(fairpost_api::tls::web_pki_client_config(roots)).into())
}
