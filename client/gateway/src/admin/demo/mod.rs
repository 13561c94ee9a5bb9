//! A demo on this machine: a cluster of four, a private Postfix, the gateway, and mailboxes that a browser shows.
//!
//! | module | |
//! |---|---|
//! | `servers` | the cluster's four processes |
//! | `postfix` | a Postfix with its own configuration and queue; without Postfix, mails go straight to the gateway |
//! | `mailboxes` | receives and keeps all outgoing mail |
//! | `pages` | Anna's way into the portal, and everybody's mailbox |
//! | `scripted` | the same without a browser |
//!
//! # Guarantees
//!
//! Everything listens on loopback addresses only, no mail leaves the machine, and all that the demo starts stops with
//! it.

pub(crate) mod mailboxes;
mod pages;
mod postfix;
mod servers;
mod submit;
mod without_browser;

use std::fs;
use std::future::pending;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use fairpost::pades::testing::TimestampServer;
use fairpost::{interrupt, pades};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::admin::run;
use crate::config::Config;
use mailboxes::Mailboxes;
use pages::PageState;
use postfix::{Ports, Postfix, PostfixUnavailable};
use submit::DemoMailSubmitter;

/// The gateway's own domain. Anna's is example.org.
const GATEWAY: &str = "certified.example.org";
/// Who sends: the provider's customer.
const ANNA: &str = "anna@example.org";
/// Who receives, and has no software of ours.
const BEN: &str = "ben@example.net";

const PASSPHRASE: &str = "blue harbour";

/// How the demo is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DemoMode {
    /// Interactively in a browser, until the process is interrupted.
    Browser,
    /// As a short script, which exits by itself.
    Story,
}

/// Runs the demo. If `folder` is given, it must be empty, and the demo's files are kept there. `tell` receives the
/// output for the user.
///
/// # Errors
///
/// When a component can't be started.
pub async fn run(folder: Option<PathBuf>, form: DemoMode, tell: impl Fn(&str)) -> anyhow::Result<()> {
    let (folder, _temporary) = match folder {
        Some(folder) => (empty(&folder)?, None),
        None => {
            let folder = tempfile::Builder::new().prefix("fairpost-gateway-").tempdir()?;
            (folder.path().to_owned(), Some(folder))
        }
    };
    tokio::select! {
        biased;
        ended = interrupt::wait() => Ok(ended?),
        ended = Box::pin(play(&folder, form, &tell)) => ended,
    }
}

async fn play(folder: &Path, form: DemoMode, tell: &impl Fn(&str)) -> anyhow::Result<()> {
    tell("Starting a cluster of four servers, a mail server and the gateway, on this machine alone.");
    let _servers = servers::start(folder).await.context("cannot start the cluster")?;
    let (incoming, web) = (here().await?, here().await?);
    let ports = free_ports(incoming.local_addr()?).await?;
    let (postfix, door) = match postfix::is_there() {
        Ok(()) => {
            let postfix = Postfix::start(&folder.join("postfix"), ports.postfix).await.context("Postfix")?;
            (Some(postfix), DemoMailSubmitter::Postfix(ports.postfix.certified))
        }
        Err(missing) => {
            tell(match missing {
                PostfixUnavailable::Program => {
                    "Postfix is not installed (apt-get install postfix): mails go to the gateway directly."
                }
                PostfixUnavailable::Root => "Postfix starts only as root: mails go to the gateway directly.",
            });
            (None, DemoMailSubmitter::Gateway(ports.postfix.gateway))
        }
    };
    let relay = if postfix.is_some() { ports.postfix.back } else { incoming.local_addr()? };
    let timestamps = TimestampServer::try_start().await.context("cannot start the time-stamp authority")?;
    let config = configure(folder, &ports, relay, &timestamps).await?;
    let mailboxes = Arc::new(Mailboxes::new());
    tokio::spawn(Arc::clone(&mailboxes).serve(incoming));
    let desk = PageState { mailboxes, door, config: Arc::new(config.clone()) };
    let address = web.local_addr()?;
    let serving = axum::serve(web, pages::routes(desk.clone()));
    let (ready, is_ready) = oneshot::channel();
    let is_serving = || {
        // Whoever shows it has not ended: else all of this has.
        let _ = ready.send(());
    };
    let showing = async {
        is_ready.await?;
        if form == DemoMode::Story {
            return Box::pin(without_browser::play(folder, &desk, tell)).await;
        }
        tell(&format!(
            "\nAnna sends from the portal:    http://{address}/anna\nBen reads his mail:            \
             http://{address}/ben"
        ));
        tell(&format!("Anna reads her mail:           http://{address}/mailbox/{ANNA}"));
        tell(&format!("Anybody checks a certificate:  http://{}/verify", ports.pickup));
        tell("\nCtrl-C stops everything.");
        pending().await
    };
    tokio::select! {
        served = serving.into_future() => Ok(served?),
        shown = showing => shown,
        ended = Box::pin(run::run(config, is_serving, pending())) => ended,
    }
}

/// Where everything listens that is yet to be started.
struct Addresses {
    postfix: Ports,
    pickup: SocketAddr,
    portal: SocketAddr,
    metrics: SocketAddr,
}

async fn here() -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
}

/// Ports that are free now. All are held until all are found, so that none comes twice.
async fn free_ports(mailboxes: SocketAddr) -> std::io::Result<Addresses> {
    let held = [here().await?, here().await?, here().await?, here().await?, here().await?, here().await?];
    let [certified, back, gateway, pickup, portal, metrics] = &held;
    let postfix = Ports {
        certified: certified.local_addr()?,
        back: back.local_addr()?,
        gateway: gateway.local_addr()?,
        mailboxes,
    };
    Ok(Addresses {
        postfix,
        pickup: pickup.local_addr()?,
        portal: portal.local_addr()?,
        metrics: metrics.local_addr()?,
    })
}

/// The gateway's configuration, as a provider would write it.
async fn configure(
    folder: &Path,
    ports: &Addresses,
    relay: SocketAddr,
    timestamps: &TimestampServer,
) -> anyhow::Result<Config> {
    let own = folder.join("gateway");
    fs::create_dir(&own)?;
    let key = own.join("gateway.key");
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    servers::run(command.args(["key", "new", "--out"]).arg(key)).await?;
    let seal = pades::generate("Example Post (demo)")?;
    let mut key = fs::File::options().write(true).create_new(true).mode(0o600).open(own.join("seal.key"))?;
    key.write_all(seal.key_pem.as_bytes())?;
    fs::write(own.join("seal.crt"), &seal.chain_pem)?;
    fs::write(own.join("seal-ca.crt"), format!("{}{}", seal.ca_pem, timestamps.ca_pem()))?;
    fs::write(own.join("logo.png"), include_bytes!("logo.png"))?;
    let timestamp_url = timestamps.url();
    let Addresses { postfix, pickup, portal, metrics } = ports;
    let path = own.join("gateway.toml");
    let gateway = postfix.gateway;
    let text = format!(
        "domain = \"{GATEWAY}\"\ncustomers = [\"example.org\"]\nauthority = \"../cluster/ca\"\nmetrics_listen = \"{metrics}\"\n\n\
         [[clusters]]\nname = \"demo\"\ntrust = \"../cluster/cluster.trust\"\n\n[submission]\nlisten = \"{gateway}\"\n\n\
         [relay]\naddress = \"{relay}\"\n\n\
         [pickup]\nlisten = \"{pickup}\"\nurl = \"http://{pickup}\"\nauthority = \"../cluster/ca\"\n\n\
         [portal]\nlisten = \"{portal}\"\nurl = \"http://{portal}\"\nmax_bytes = 1_000_000_000\n\n\
         [portal.domains.\"example.org\"]\ncode = true\nmailboxes = {{ \"office@example.org\" = [\"{ANNA}\"] }}\n\n\
         [cards]\nask_providers = false\n\n\
         [provider]\nname = \"Example Post\"\nhelp = \"help@example.org\"\n\n\
         [domains.\"example.org\"]\nname = \"Example Estates\"\nlogo = \"logo.png\"\ncolor = \"#0f6b5c\"\n\n\
         [seal]\nlevel = \"B-T\"\ncertificate = \"seal.crt\"\nkey = \"seal.key\"\ntimestamp_url = \"{timestamp_url}\"\n"
    );
    fs::write(&path, text)?;
    Ok(Config::read(&path)?)
}

/// The directory, made if it is missing.
fn empty(folder: &Path) -> anyhow::Result<PathBuf> {
    let named = || folder.display().to_string();
    fs::create_dir_all(folder).with_context(named)?;
    if fairpost_api::container_environment::first_entry(folder).with_context(named)?.is_some() {
        bail!("{} is not empty; choose another directory, or remove this one first", folder.display());
    }
    folder.canonicalize().with_context(named)
}
