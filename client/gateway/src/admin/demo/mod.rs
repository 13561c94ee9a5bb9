//! A demo on this machine: a cluster of four, a private Postfix, the gateway, and mailboxes that a browser shows.
//!
//! | module | |
//! |---|---|
//! | `application` | the API key and the webhook of a developer's program |
//! | `recipient` | accepts, declines or bounces a mail for a script |
//! | `sender` | sends a mail from another provider for a script |
//! | `postfix` | a Postfix with its own configuration and queue; without Postfix, mails go straight to the gateway |
//! | `mailboxes` | receives and keeps all outgoing mail |
//! | `pages` | Anna's way into the portal, and everybody's mailbox |
//! | `without_browser` | the same without a browser |
//!
//! # Guarantees
//!
//! Everything listens on loopback addresses only, no mail or webhook leaves the machine, and all that the demo starts
//! stops with it, the gateway first. `tests/consumers/api` tests it as applications use it, and
//! `tests/tests/gateway/demo.rs` when something is wrong.

mod application;
pub(crate) mod mailboxes;
mod pages;
mod postfix;
mod recipient;
mod sender;
mod submit;
mod without_browser;

use std::ffi::OsString;
use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::Context as _;
use fairpost::internal::local_cluster::Servers;
use fairpost::internal::sandbox::{self, Sandbox, Settings};
use fairpost::internal::{interrupt, wrapped_command};
use fairpost::pades;
use fairpost::pades::testing::TimestampServer;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::admin::run;
use crate::config::Config;
use crate::config::SECRET_FILE_NAME;
use crate::delivery::gateway::Gateway;
use crate::frontends::lmtp::login::LoginSecret;
use application::write_secret;
use mailboxes::Mailboxes;
use pages::PageState;
use postfix::{Ports, Postfix, PostfixUnavailable};
use submit::DemoMailSubmitter;

/// The gateway's own domain. Anna's is example.org.
const GATEWAY_DOMAIN: &str = "certified.example.org";
/// The sender, a customer of the provider.
const ANNA: &str = "anna@example.org";
/// The recipient, who has no Fairpost software.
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

/// What a developer can choose.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Where the demo's files are kept: an empty directory, or an earlier demo's.
    pub folder: Option<PathBuf>,
    /// The API's port; 0 for a free one.
    pub api_port: u16,
    /// An endpoint on this machine that gets all events.
    pub webhook: Option<url::Url>,
    /// A program to run with the settings. The demo ends with it.
    pub command: Vec<OsString>,
    /// Gets the gateway's log file, once the directory exists.
    pub log: Arc<OnceLock<fs::File>>,
}

/// The gateway, and everything that has to outlive it.
struct RunningGateway {
    future: Fuse<BoxFuture<'static, anyhow::Result<()>>>,
    stop_sender: oneshot::Sender<()>,
    _services: (Option<Postfix>, TimestampServer, Servers),
    sandbox: Sandbox,
}

impl RunningGateway {
    /// Stops the services after the gateway has shut down, or at the next termination signal. A gateway that is merely
    /// dropped leaves its tasks running for a moment, and they would log the missing services as failures.
    async fn shut_down(self) -> anyhow::Result<()> {
        if self.future.is_terminated() {
            return Ok(());
        }
        self.sandbox.remove_ready_file();
        drop(self.stop_sender);
        // The signal listener comes first, so that it exists before the gateway closes its ports.
        tokio::select! {
            biased;
            result = interrupt::wait() => Ok(result?),
            result = self.future => result,
        }
    }
}

/// Runs the demo. `print_line` receives the output for the user. Calls `announce` when everything is ready, and returns
/// the exit code of [`Options::command`].
///
/// # Errors
///
/// When a component can't be started, or the demo is interrupted before the command has started.
pub async fn run(
    options: &Options,
    mode: DemoMode,
    print_line: impl Fn(&str),
    announce: impl Fn(&Settings),
) -> anyhow::Result<i32> {
    let mut gateway = None;
    let code = wrapped_command::run(&options.command, |settings_sender| {
        run_demo(options, mode, &print_line, &announce, settings_sender, &mut gateway)
    })
    .await;
    let shutdown_result = match gateway {
        Some(gateway) => gateway.shut_down().await,
        None => Ok(()),
    };
    code.and_then(|code| shutdown_result.map(|()| code))
}

/// Starts the components and serves the user. The gateway is left in `gateway_slot`, since this future is dropped at
/// the end of the demo.
async fn run_demo(
    options: &Options,
    mode: DemoMode,
    print_line: &impl Fn(&str),
    announce: &impl Fn(&Settings),
    settings_sender: oneshot::Sender<Settings>,
    gateway_slot: &mut Option<RunningGateway>,
) -> anyhow::Result<()> {
    let webhook_origin = options.webhook.as_ref().map(application::local_origin).transpose()?;
    let sandbox = Sandbox::open(options.folder.as_deref(), "fairpost-gateway")?;
    let directory = sandbox.path();
    let log = directory.join("gateway.log");
    let file = fs::File::options().append(true).create(true).open(&log);
    let _ = options.log.set(file.with_context(|| log.display().to_string())?);
    let api = TcpListener::bind((Ipv4Addr::LOCALHOST, options.api_port)).await;
    let api = api
        .with_context(|| format!("cannot listen on port {}; choose another --api-port", options.api_port))?;
    print_line("Starting a cluster of four servers, a mail server and the gateway, on this machine alone.");
    let servers = Box::pin(sandbox.start_cluster()).await.context("cannot start the cluster")?;
    let (smtp_sink, pages_listener) = (bind_free_port().await?, bind_free_port().await?);
    let ports = free_ports(smtp_sink.local_addr()?).await?;
    let login_secret = create_login_secret(&directory.join("gateway"))?;
    let (postfix, submitter) = match postfix::check_availability(directory) {
        Ok(()) => {
            let postfix = Postfix::start(&directory.join("postfix"), ports.postfix, &login_secret)
                .await
                .context("Postfix")?;
            (Some(postfix), DemoMailSubmitter::Postfix(ports.postfix.certified_submission))
        }
        Err(reason) => {
            print_line(match reason {
                PostfixUnavailable::NotInstalled => {
                    "Postfix is not installed (apt-get install postfix): mails go to the gateway directly."
                }
                PostfixUnavailable::NoSaslPlugin => {
                    "Postfix can't log in (apt-get install libsasl2-modules): mails go to the gateway directly."
                }
                PostfixUnavailable::NotRoot => {
                    "Postfix starts only as root: mails go to the gateway directly."
                }
                PostfixUnavailable::DirectoryInaccessible => {
                    "Postfix's own user may not enter a parent of this directory: mails go to the gateway directly."
                }
            });
            (None, DemoMailSubmitter::Gateway(ports.postfix.gateway))
        }
    };
    let relay = if postfix.is_some() { ports.postfix.reinjection } else { smtp_sink.local_addr()? };
    let timestamp_server =
        TimestampServer::try_start().await.context("cannot start the time-stamp authority")?;
    create_keys(&directory.join("gateway"), &timestamp_server).await?;
    let config = configure(directory, &ports, relay, api.local_addr()?, webhook_origin, &timestamp_server)?;
    Box::pin(crate::storage::store::Database::open(&config.database())).await?.close().await;
    drop(api);
    let mailboxes = Arc::new(Mailboxes::new());
    tokio::spawn(Arc::clone(&mailboxes).serve(smtp_sink));
    let address = pages_listener.local_addr()?;
    let (ready_sender, ready_receiver) = oneshot::channel();
    let on_ready = || {
        // The receiver is dropped only when the whole demo ends.
        let _ = ready_sender.send(());
    };
    let (stop_sender, stop_receiver) = oneshot::channel();
    let RunningGateway { future: gateway, sandbox, .. } = gateway_slot.insert(RunningGateway {
        future: run::run(config.clone(), on_ready, stop_receiver.map(drop)).boxed().fuse(),
        stop_sender,
        _services: (postfix, timestamp_server, servers),
        sandbox,
    });
    let user_interface = async {
        ready_receiver.await?;
        let state = PageState {
            mailboxes,
            submitter,
            gateway: Box::pin(Gateway::open_existing(config.clone())).await?,
        };
        if mode == DemoMode::Story {
            return Box::pin(without_browser::run_script(sandbox.path(), &state, print_line)).await;
        }
        let settings =
            Box::pin(application::settings(sandbox, &state.gateway, address, options.webhook.as_ref()))
                .await?;
        sandbox.publish(&settings)?;
        print_line(&format!(
            "\nAnna sends from the portal:    http://{address}/anna\nBen reads his mail:            \
             http://{address}/ben"
        ));
        print_line(&format!("Anna reads her mail:           http://{address}/mailbox/{ANNA}"));
        print_line(&format!("Anybody checks a certificate:  http://{}/verify", ports.pickup));
        print_line(&format!("The gateway's log:             {}", log.display()));
        if options.command.is_empty() {
            announce(&settings);
            print_line("Ctrl-C stops everything.");
        }
        let _ = settings_sender.send(settings);
        Ok(axum::serve(pages_listener, pages::routes(state)).await?)
    };
    tokio::select! {
        result = Box::pin(user_interface) => result,
        result = gateway => result,
    }
}

/// The listening addresses of the components that are yet to be started.
struct Addresses {
    postfix: Ports,
    inbound: SocketAddr,
    pickup: SocketAddr,
    portal: SocketAddr,
    metrics: SocketAddr,
}

async fn bind_free_port() -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
}

/// Finds free ports. All stay bound until the last is found, so that they differ.
async fn free_ports(mailboxes: SocketAddr) -> std::io::Result<Addresses> {
    let listeners = [
        bind_free_port().await?,
        bind_free_port().await?,
        bind_free_port().await?,
        bind_free_port().await?,
        bind_free_port().await?,
        bind_free_port().await?,
        bind_free_port().await?,
    ];
    let [certified, reinjection, gateway, inbound, pickup, portal, metrics] = &listeners;
    let postfix = Ports {
        certified_submission: certified.local_addr()?,
        reinjection: reinjection.local_addr()?,
        gateway: gateway.local_addr()?,
        mailboxes,
    };
    Ok(Addresses {
        postfix,
        inbound: inbound.local_addr()?,
        pickup: pickup.local_addr()?,
        portal: portal.local_addr()?,
        metrics: metrics.local_addr()?,
    })
}

fn create_login_secret(gateway_directory: &Path) -> anyhow::Result<LoginSecret> {
    fs::create_dir_all(gateway_directory)?;
    let path = gateway_directory.join(SECRET_FILE_NAME);
    write_secret(&path, &crate::model::random_id())?;
    LoginSecret::read(&path)
}

/// Creates what is missing of the gateway's other secrets.
async fn create_keys(gateway_directory: &Path, timestamp_server: &TimestampServer) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    sandbox::output(
        command.args(["key", "new", "--if-missing", "--out"]).arg(gateway_directory.join("gateway.key")),
    )
    .await?;
    // Each start has a new time-stamp authority, and earlier certificates must still verify.
    let mut seal_ca_file =
        fs::File::options().append(true).create(true).open(gateway_directory.join("seal-ca.crt"))?;
    if !gateway_directory.join("seal.key").try_exists()? {
        let seal = pades::generate("Example Post (demo)")?;
        seal_ca_file.write_all(seal.ca_pem.as_bytes())?;
        fs::write(gateway_directory.join("seal.crt"), &seal.chain_pem)?;
        write_secret(&gateway_directory.join("support.token"), &crate::model::random_id())?;
        write_secret(&gateway_directory.join("seal.key"), &seal.key_pem)?;
    }
    Ok(seal_ca_file.write_all(timestamp_server.ca_pem().as_bytes())?)
}

/// The gateway's configuration, as a provider would write it.
fn configure(
    directory: &Path,
    ports: &Addresses,
    relay: SocketAddr,
    api: SocketAddr,
    webhook_origin: Option<String>,
    timestamp_server: &TimestampServer,
) -> anyhow::Result<Config> {
    let gateway_directory = directory.join("gateway");
    let origins = Vec::from_iter(webhook_origin);
    fs::write(gateway_directory.join("logo.png"), include_bytes!("logo.png"))?;
    let timestamp_url = timestamp_server.url();
    let Addresses { postfix, inbound, pickup, portal, metrics } = ports;
    let path = gateway_directory.join("gateway.toml");
    let Ports { gateway, mailboxes, .. } = postfix;
    let text = format!(
        "domain = \"{GATEWAY_DOMAIN}\"\ncustomers = [\"example.org\"]\nauthority = \"../cluster/ca\"\nmetrics_listen = \"{metrics}\"\n\n\
         [[clusters]]\nname = \"demo\"\ntrust = \"../cluster/cluster.trust\"\n\n\
         [submission]\nlisten = \"{gateway}\"\ninbound_listen = \"{inbound}\"\n\n\
         [relay]\naddress = \"{relay}\"\ninbound_address = \"{mailboxes}\"\n\n\
         [pickup]\nlisten = \"{pickup}\"\nurl = \"http://{pickup}\"\nauthority = \"../cluster/ca\"\n\n\
         [portal]\nlisten = \"{portal}\"\nurl = \"http://{portal}\"\nmax_bytes = 1_000_000_000\n\n\
         [portal.domains.\"example.org\"]\ncode = true\nmailboxes = {{ \"office@example.org\" = [\"{ANNA}\"] }}\n\n\
         [api]\nlisten = \"{api}\"\ninternal_webhooks = {origins:?}\nsupport_token_file = \"support.token\"\n\n\
         [cards]\nask_providers = false\n\n\
         [provider]\nname = \"Example Post\"\nhelp = \"help@example.org\"\n\n\
         [domains.\"example.org\"]\nname = \"Example Estates\"\nlogo = \"logo.png\"\ncolor = \"#0f6b5c\"\n\n\
         [seal]\nlevel = \"B-T\"\ncertificate = \"seal.crt\"\nkey = \"seal.key\"\ntimestamp_url = \"{timestamp_url}\"\n"
    );
    fs::write(&path, text)?;
    let mut config = Config { is_demo: true, ..Config::read(&path)? };
    config.seal.iter_mut().for_each(|seal| seal.is_direct = true);
    Ok(config)
}
