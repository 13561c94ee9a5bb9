//! The fixture: a cluster, a mail server, and gateways that `fairpost-gateway init` has set up.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

use fairpost::ca::Ca;
use fairpost::delivery_certificate;
use fairpost::internal::file_import;
use fairpost::internal::identification::TrustedCa;
use fairpost_proto::ids::Digest;
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, binary, ctl, eventually, run};
use serde_json::Value;
use tempfile::TempDir;

use super::hsm::SOFTHSM;
use crate::gateway::Gateway;

pub(super) const SENDER: &str = "anna@example.org";
pub(super) const CONTENT: &str = "The lease ends.";
pub(super) const TOKEN: &str = "0123456789abcdef0123456789abcdef";

pub(super) struct Providers {
    pub(super) first: Gateway,
    pub(super) second: Gateway,
    /// Can replace the first, and has its CAs in an HSM.
    pub(super) with_hsm: Gateway,
    pub(super) cluster: Cluster,
    pub(super) postfix: MailServer,
    directory: TempDir,
}

impl Providers {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::start(Settings { skew_millis: 5000, ..Settings::default() }).await.unwrap();
        let (postfix, directory) = (MailServer::start().await.unwrap(), tempfile::tempdir().unwrap());
        let [first, second, with_hsm] = [("first", 0), ("second", 2), ("hsm", 0)].map(|(name, port)| {
            let environment = vec![("SOFTHSM2_CONF".into(), directory.path().join("softhsm2.conf").into())];
            Gateway::new(
                &directory.path().join(name).join("gateway.toml"),
                postfix.ports.spare[port],
                environment,
            )
        });
        let mut providers = Self { first, second, with_hsm, cluster, postfix, directory };
        providers.init();
        providers.add_cas().await;
        providers.configure();
        for gateway in [&providers.first, &providers.second] {
            gateway.launch();
            gateway.wait_ready().await;
        }
        providers
    }

    fn init(&self) {
        for (name, secret) in [("token", format!("\u{FEFF}{TOKEN}\r\n")), ("pin", "1234\n".to_owned())] {
            fs::write(self.path(name), secret).unwrap();
            fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600)).unwrap();
        }
        fs::create_dir(self.path("tokens")).unwrap();
        fs::write(self.path("softhsm2.conf"), format!("directories.tokendir = {}\n", self.path("tokens")))
            .unwrap();
        self.succeed("softhsm2-util", "--init-token --free --label post --pin 1234 --so-pin 5678");
        let hsm = format!("example.org --pkcs11-module {SOFTHSM} --pkcs11-token post --pkcs11-pin-file pin");
        let trust = self.cluster.path().join("cluster.trust");
        for (name, arguments) in [("first", "example.org"), ("second", "example.com"), ("hsm", &hsm)] {
            let path_flags = format!("--dir {name} --data {name}/data --recovery-out {name}.key");
            self.succeed(
                binary("fairpost-gateway"),
                &format!("init --trust {} {path_flags} {arguments}", trust.display()),
            );
        }
        // The first two providers get CAs as version 0.3.0 created them, without operator IDs.
        for name in ["first/ca", "first/recipient-ca", "second/ca", "second/recipient-ca"] {
            let directory = self.directory.path().join(name);
            let new = TrustedCa::new(&Ca::new(&directory).anchor().unwrap(), &[]);
            fs::remove_dir_all(&directory).unwrap();
            Ca::new(&directory).init(&new.name, &new.domains.unwrap_or_default(), fairpost::now()).unwrap();
        }
    }

    async fn add_cas(&mut self) {
        let read_cas = |name| {
            ["ca", "recipient-ca"].map(|ca| fs::read(self.path(&format!("{name}/{ca}/ca.crt"))).unwrap())
        };
        let cas = self.path("cas.pem");
        fs::write(&cas, ["first", "second", "hsm"].map(read_cas).concat().concat()).unwrap();
        let (dir, change) = (self.cluster.path().display().to_string(), self.path("change"));
        fs::write(&change, ctl(["authority", "add", "--dir", &dir, &cas]).stdout().await.unwrap()).unwrap();
        let description = ctl(["change", "show", "--dir", &dir, &change]).stdout().await.unwrap();
        let description = String::from_utf8(description).unwrap();
        for scope in [
            "mail of example.org, which may certify only example.org",
            "of example.org, which may certify any",
            "same operator ID as CN=Pickup service of example.org",
        ] {
            assert!(description.contains(scope), "{description}");
        }
        Box::pin(self.cluster.reconfigure(&["authority", "add", &cas])).await.unwrap();
        self.cluster.wait_for_epoch(1).await.unwrap();
    }

    fn configure(&self) {
        let ports = self.postfix.ports;
        let sender_settings = format!(
            "[domains.'example.org']\nconfirmer = 'second'\n[confirmers.second]\nurl = 'http://{}'\n\
             label = 'Second Post'\nfingerprints = ['{}']\ntoken_file = '../token'\n",
            ports.spare[3],
            self.confirmer_fingerprint()
        );
        for (name, port_index, submission, role_settings) in [
            ("first", 0, ports.gateway_submission, sender_settings.as_str()),
            ("hsm", 0, ports.gateway_submission, &sender_settings),
            ("second", 2, ports.gateway_inbound, "[confirm_for.first]\ntoken_file = '../token'\n"),
        ] {
            let (path, pickup) = (self.path(&format!("{name}/gateway.toml")), ports.spare[port_index + 1]);
            self.postfix
                .write_login_secret(self.path(&format!("{name}/submission.secret")).as_ref())
                .unwrap();
            let config = fs::read_to_string(&path)
                .unwrap()
                .replace("127.0.0.1:7600\"", &format!("{}\"", ports.spare[port_index]))
                .replace("127.0.0.1:10025", &submission.to_string())
                .replace("127.0.0.1:10080", &pickup.to_string())
                .replace("https://pickup.example.org", &format!("http://{pickup}"))
                .replace("https://pickup.example.com", &format!("http://{pickup}"))
                .replace("name = \"post\"", "name = 'post', operators = 'Four Notaries'");
            let test_settings =
                format!("[relay]\naddress = '{}'\n[cards]\nask_providers = false\n", ports.outbound_relay);
            fs::write(path, config + &test_settings + role_settings).unwrap();
        }
        self.save_trust();
    }

    pub(super) fn save_trust(&self) {
        for name in ["first", "second", "hsm"] {
            fairpost::trust::save(self.path(&format!("{name}/cluster.trust")).as_ref(), &self.cluster.trust)
                .unwrap();
        }
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// The fingerprint of the second provider's first CA.
    pub(super) fn confirmer_fingerprint(&self) -> String {
        self.fingerprint("second/ca")
    }

    pub(super) fn fingerprint(&self, ca: &str) -> String {
        Digest::of(Ca::new(self.path(ca).as_ref()).anchor().unwrap().der()).to_string()
    }

    pub(super) fn command(&self, program: &Path, arguments: &[&str]) -> Output {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(&self.directory).env("SOFTHSM2_CONF", self.path("softhsm2.conf"));
        tokio::task::block_in_place(|| command.output()).unwrap()
    }

    pub(super) fn succeed(&self, program: impl AsRef<Path>, line: &str) -> String {
        let output = self.command(program.as_ref(), &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The status and the body of the response, after redirects.
    pub(super) fn curl(&self, arguments: &[&str]) -> (u16, Vec<u8>) {
        let common_flags = ["-sL", "--max-time", "120", "-b", "", "-w", "%{stderr}%{http_code}"];
        let output = self.command("curl".as_ref(), &[&common_flags, arguments].concat());
        (String::from_utf8(output.stderr).unwrap().parse().unwrap(), output.stdout)
    }

    /// Posts a form, and asserts the status and a part of the resulting page.
    #[track_caller]
    pub(super) fn post(&self, url: &str, form: &str, status: u16, expected: &str) {
        let (actual_status, page) = self.curl(&["--data", form, url]);
        let page = String::from_utf8(page).unwrap();
        assert!(
            actual_status == status && page.contains(expected),
            "{actual_status}: {:?}",
            page.split("<main>").last()
        );
    }

    /// Asks the second provider for a confirmation, as the first one does.
    pub(super) fn request_confirmation(&self, token: &str, nro: &[u8]) -> (u16, Vec<u8>) {
        fs::write(self.path("nro"), nro).unwrap();
        let url = format!("http://{}/confirmations", self.postfix.ports.spare[3]);
        self.curl(&["-H", &format!("Authorization: Bearer {token}"), "--data-binary", "@nro", &url])
    }

    pub(super) async fn submit(&self, recipient: &str, fields: &str) {
        let mail =
            format!("From: {SENDER}\r\nTo: {recipient}\r\n{fields}Subject: Lease\r\n\r\n{CONTENT}\r\n");
        self.postfix.submit(SENDER, &[recipient], &mail).await.unwrap();
    }

    /// Sends a mail, and returns the link in its invitation.
    pub(super) async fn send(&self, recipient: &str, fields: &str) -> String {
        self.submit(recipient, fields).await;
        self.link(recipient).await
    }

    pub(super) async fn link(&self, recipient: &str) -> String {
        find_word(&self.wait_for_mail(recipient, &["/m/"]).await, |word| word.contains("/m/"))
    }

    /// Sends a mail, and returns its link and the form with the first provider's code.
    pub(super) async fn log_in(&self, recipient: &str, fields: &str) -> (String, String) {
        self.log_in_at(self.send(recipient, fields).await, recipient).await
    }

    pub(super) async fn log_in_at(&self, link: String, recipient: &str) -> (String, String) {
        self.post(&format!("{link}/code"), "", 200, "");
        (link, format!("code={}", self.pickup_code(recipient).await))
    }

    /// Waits for a mail whose text has all these parts.
    pub(super) async fn wait_for_mail(&self, mailbox: &str, parts: &[&str]) -> String {
        let has_all_parts = |mail: &String| parts.iter().all(|part| plain_text(mail).contains(part));
        eventually(&format!("a mail to {mailbox} with {parts:?}"), async || {
            self.postfix.mailbox(mailbox).into_iter().find(has_all_parts)
        })
        .await
        .unwrap()
    }

    pub(super) async fn pickup_code(&self, recipient: &str) -> String {
        find_word(&self.wait_for_mail(recipient, &["Your code", "/m/"]).await, is_code)
    }

    /// Returns the link and the code in the second provider's mail.
    pub(super) async fn confirmation_link_and_code(&self, recipient: &str) -> (String, String) {
        let mail = self.wait_for_mail(recipient, &["/c/"]).await;
        (find_word(&mail, |word| word.contains("/c/")), find_word(&mail, is_code))
    }

    /// The sender's delivery certificate.
    pub(super) async fn certificate(&self, recipient: &str) -> Vec<u8> {
        self.certificate_for(SENDER, recipient).await
    }

    pub(super) async fn certificate_for(&self, sender: &str, recipient: &str) -> Vec<u8> {
        let mail = self.wait_for_mail(sender, &["certificate.pdf", recipient]).await;
        let (_, pdf) = delivery_certificate::read_with_pdf(mail.as_bytes()).unwrap().unwrap();
        if let Some(directory) = std::env::var_os("FAIRPOST_KEEP_PDFS") {
            fs::write(Path::new(&directory).join(format!("{recipient}.pdf")), &pdf).unwrap();
        }
        pdf
    }

    pub(super) fn pdf_text(&self, pdf: &[u8]) -> String {
        fs::write(self.path("words.pdf"), pdf).unwrap();
        self.succeed("pdftotext", "-raw words.pdf -").split_whitespace().collect::<Vec<_>>().join(" ")
    }

    pub(super) async fn assert_confirmed(&self, certificate: &[u8], verdict: &str) {
        let (trust, confirmer) = (self.path("first/cluster.trust"), self.confirmer_fingerprint());
        let arguments = ["verify", "-o", "json", "--cluster", &trust, "--require-confirmer", &confirmer];
        let verified = run("fairpost", arguments, certificate).await.unwrap();
        assert_eq!(verified.code, Some(0), "{verified:?}");
        assert_eq!(serde_json::from_slice::<Value>(&verified.out).unwrap()["finding"]["verdict"], verdict);
    }
}

/// A mail's plain text, on one line.
fn plain_text(mail: &str) -> String {
    let mut text = String::new();
    let add = |part: &file_import::DecodedPart| {
        text.extend((part.media_type.as_deref() == Some("text/plain")).then(|| part.text()))
    };
    file_import::pieces(mail.as_bytes(), add).unwrap();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn find_word(mail: &str, is_wanted: fn(&str) -> bool) -> String {
    plain_text(mail).split(' ').find(|word| is_wanted(word)).unwrap().to_owned()
}

fn is_code(word: &str) -> bool {
    word.len() == 6 && word.bytes().all(|byte| byte.is_ascii_digit())
}
