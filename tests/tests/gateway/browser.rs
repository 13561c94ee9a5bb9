//! A recipient's browser for the pickup pages, implemented with curl and a cookie jar.

use std::net::IpAddr;
use std::path::PathBuf;

use fairpost_tests::eventually;
use tempfile::TempDir;
use tokio::process::Command;

use super::site::TestProvider;

pub(crate) struct Browser {
    directory: TempDir,
    /// The pickup link in the invitation.
    link: String,
}

impl Browser {
    /// Creates a browser for the pickup link in this recipient's first mail.
    pub(crate) async fn visit(provider: &TestProvider, recipient: &str) -> Self {
        let mail = provider.postfix.wait_for_mails(recipient, 1).await.unwrap().remove(0);
        let prefix = format!("http://{}/m/", provider.postfix.ports.spare[1]);
        let start = mail.find(&prefix).unwrap_or_else(|| panic!("no {prefix} in {mail}"));
        let id_length =
            mail[start + prefix.len()..].find(|char: char| !char.is_ascii_alphanumeric()).unwrap();
        let link = mail[start..start + prefix.len() + id_length].to_owned();
        Self { directory: tempfile::tempdir().unwrap(), link }
    }

    /// Requests a one-time code, and reads it from the recipient's mailbox.
    pub(crate) async fn request_code(&self, provider: &TestProvider, recipient: &str) -> String {
        self.submit_form("/code", "").await;
        let has_code = |mail: &String| mail.contains("no-reply@");
        let find_mail = async || provider.postfix.mailbox(recipient).into_iter().find(has_code);
        let mail = eventually("the mail with the one-time code", find_mail).await.unwrap();
        let is_code = |word: &&str| word.len() == 6 && word.bytes().all(|byte| byte.is_ascii_digit());
        mail.split_whitespace().find(is_code).unwrap().to_owned()
    }

    /// Sends further requests to the gateway at `address`, as a reverse proxy would after a failover.
    pub(crate) fn route_to_gateway(&mut self, address: IpAddr) {
        self.link = self.link.replace("127.0.0.1", &address.to_string());
    }

    /// Accepts the mail, and returns the resulting page.
    pub(crate) async fn accept(&self, provider: &TestProvider, recipient: &str) -> String {
        let code = self.request_code(provider, recipient).await;
        self.submit_form("/accept", &format!("code={code}")).await
    }

    /// Accepts a large mail, and follows the pages that ask the reader to wait.
    pub(crate) async fn accept_and_wait(&self, provider: &TestProvider, recipient: &str) {
        let form = format!("code={}", self.request_code(provider, recipient).await);
        for (path, form, wait_notice) in
            [("/accept", Some(form.as_str()), "being processed"), ("/mail", None, "being prepared")]
        {
            while String::from_utf8_lossy(&self.curl(path, form).await.stdout).contains(wait_notice) {}
        }
    }

    /// Returns the page at `path`, relative to the pickup link.
    pub(crate) async fn read(&self, path: &str) -> String {
        String::from_utf8(self.load(path, None).await).unwrap()
    }

    /// Returns the exact bytes at `path`, relative to the pickup link.
    pub(crate) async fn download(&self, path: &str) -> Vec<u8> {
        self.load(path, None).await
    }

    /// Submits a form, follows redirects, and returns the resulting page.
    pub(crate) async fn submit_form(&self, path: &str, form: &str) -> String {
        String::from_utf8(self.load(path, Some(form)).await).unwrap()
    }

    /// Submits a form that must fail, and returns the error page.
    pub(crate) async fn submit_failing_form(&self, path: &str, form: &str) -> String {
        let output = self.curl(path, Some(form)).await;
        assert!(!output.status.success(), "{}{path}: {output:?}", self.link);
        String::from_utf8(output.stdout).unwrap()
    }

    async fn load(&self, path: &str, form: Option<&str>) -> Vec<u8> {
        let output = self.curl(path, form).await;
        assert!(output.status.success(), "{}{path}: {output:?}", self.link);
        output.stdout
    }

    async fn curl(&self, path: &str, form: Option<&str>) -> std::process::Output {
        let cookies: PathBuf = self.directory.path().join("cookies");
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "--location",
            "--max-time",
            "600",
            "-H",
            "Accept-Language: en",
            "-b",
        ]);
        curl.arg(&cookies).arg("-c").arg(&cookies).arg(format!("{}{path}", self.link));
        if let Some(form) = form {
            curl.args(["--data", form]);
        }
        curl.kill_on_drop(true).output().await.unwrap()
    }
}
