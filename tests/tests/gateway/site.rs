//! A test fixture for a complete mail provider: mail server, gateway and cluster.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, CommandOutput, Settings, run};
use tempfile::TempDir;

use super::gateway::{Environment, Gateway};

/// The provider of example.org and example.com. Addresses at example.net belong to another provider.
pub(crate) struct TestProvider {
    pub(crate) cluster: Cluster,
    pub(crate) postfix: MailServer,
    pub(crate) gateway: Gateway,
    directory: TempDir,
    /// Additional lines at the top of the gateway's configuration.
    settings: String,
}

impl TestProvider {
    /// Starts the cluster, the mail server and the gateway.
    pub(crate) async fn start() -> Self {
        let cluster = Cluster::start(Settings::default()).await.unwrap();
        Self::start_with(cluster, "", vec![]).await
    }

    /// Like [`Self::start`], with an existing cluster, additional `settings` in the gateway's configuration, and
    /// environment variables for its process.
    pub(crate) async fn start_with(cluster: Cluster, settings: &str, environment: Environment) -> Self {
        Self::start_on(cluster, MailServer::start().await.unwrap(), settings, environment).await
    }

    /// Like [`Self::start_with`], with an existing mail server.
    pub(crate) async fn start_on(
        cluster: Cluster,
        postfix: MailServer,
        settings: &str,
        environment: Environment,
    ) -> Self {
        let provider = Self::without_gateway(cluster, postfix, settings, environment).await;
        provider.gateway.launch();
        provider
    }

    /// Like [`Self::start_on`], but does not start the gateway.
    pub(crate) async fn without_gateway(
        cluster: Cluster,
        postfix: MailServer,
        settings: &str,
        environment: Environment,
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("gateway.key");
        let output =
            run("fairpost-gateway", ["key".as_ref(), "new".as_ref(), "--out".as_ref(), key.as_os_str()], b"")
                .await;
        assert_eq!(output.unwrap().code, Some(0));
        postfix.write_login_secret(&directory.path().join("submission.secret")).unwrap();
        let config = directory.path().join("gateway.toml");
        std::fs::write(&config, configuration(&cluster, &postfix, settings, Ipv4Addr::LOCALHOST.into()))
            .unwrap();
        let mut gateway = Gateway::new(&config, postfix.ports.spare[0], environment);
        gateway.needs_database = true.into();
        Self { cluster, postfix, gateway, directory, settings: settings.to_owned() }
    }

    /// Changes the gateway's configuration file. The running gateway is not affected.
    pub(crate) fn edit(&self, from: &str, to: &str) {
        let config = self.directory.path().join("gateway.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        assert!(text.contains(from), "{from}");
        std::fs::write(config, text.replace(from, to)).unwrap();
    }

    /// The file with the secret of Postfix's login.
    pub(crate) fn secret_file(&self) -> std::path::PathBuf {
        self.directory.path().join("submission.secret")
    }

    /// Runs `fairpost-gateway` with this provider's configuration.
    pub(crate) async fn command(&self, arguments: &[&str]) -> CommandOutput {
        self.gateway.command(arguments).await
    }

    /// Starts a second gateway with the same keys, CA and configuration, as if on another machine. It listens on the
    /// same ports at `address`.
    pub(crate) fn second_gateway(&self, address: IpAddr) -> Gateway {
        self.second_gateway_with(address, self.gateway.environment().clone())
    }

    pub(crate) fn second_gateway_with(&self, address: IpAddr, environment: Environment) -> Gateway {
        let config = self.directory.path().join("second.toml");
        std::fs::write(&config, configuration(&self.cluster, &self.postfix, &self.settings, address))
            .unwrap();
        let metrics = SocketAddr::new(address, self.postfix.ports.spare[0].port());
        let gateway = Gateway::new(&config, metrics, environment);
        gateway.launch();
        gateway
    }
}

/// Returns the text of `gateway.toml`, with all listeners on `address`.
fn configuration(cluster: &Cluster, postfix: &MailServer, settings: &str, address: IpAddr) -> String {
    let ports = postfix.ports;
    let [metrics, pickup, directory, api] = ports.spare;
    let on_address = |port: SocketAddr| SocketAddr::new(address, port.port());
    format!(
        "{settings}
domain = 'certified.example.org'
customers = ['example.org', 'example.com']
authority = '{ca}'
metrics_listen = '{metrics}'
clusters = [{{ name = 'one', trust = '{trust}' }}]

[submission]
listen = '{submission}'
inbound_listen = '{inbound}'

[directory]
listen = '{directory}'

[api]
listen = '{api}'

[cards]
directories = {{ 'example.net' = 'http://{directory}' }}

[relay]
address = '{sealed}'
inbound_address = '{incoming}'

[pickup]
listen = '{pickup_listen}'
url = 'http://{pickup}'
authority = '{ca}'
",
        ca = cluster.ca_directory().display(),
        trust = cluster.path().join("cluster.trust").display(),
        metrics = on_address(metrics),
        submission = on_address(ports.gateway_submission),
        inbound = on_address(ports.gateway_inbound),
        directory = on_address(directory),
        api = on_address(api),
        sealed = ports.outbound_relay,
        incoming = ports.reinjection,
        pickup_listen = on_address(pickup),
    )
}
