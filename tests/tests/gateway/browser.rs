//! A recipient's browser at the pages behind his link: curl, with cookies.

use std::net::IpAddr;
use std::path::PathBuf;

use fairpost_tests::eventually;
use tempfile::TempDir;
use tokio::process::Command;

use super::site::Site;

pub(crate) struct Browser {
    folder: TempDir,
    /// The link in the mail.
    link: String,
}

impl Browser {
    /// A browser at the link in this recipient's first mail.
    pub(crate) async fn visit(site: &Site, recipient: &str) -> Self {
        let mail = site.mails.arrived(recipient, 1).await.unwrap().remove(0);
        let start = format!("http://{}/m/", site.mails.ports.others[1]);
        let place = mail.find(&start).unwrap_or_else(|| panic!("no {start} in {mail}"));
        let end = mail[place + start.len()..].find(|char: char| !char.is_ascii_alphanumeric()).unwrap();
        let link = mail[place..place + start.len() + end].to_owned();
        Self { folder: tempfile::tempdir().unwrap(), link }
    }

    /// Has a code mailed to the recipient, and reads it.
    pub(crate) async fn code(&self, site: &Site, recipient: &str) -> String {
        self.send("/code", "").await;
        let brings_code = |mail: &String| mail.contains("no-reply@");
        let arrived = async || site.mails.mailbox(recipient).into_iter().find(brings_code);
        let mail = eventually("a code", arrived).await.unwrap();
        let is_code = |word: &&str| word.len() == 6 && word.bytes().all(|byte| byte.is_ascii_digit());
        mail.split_whitespace().find(is_code).unwrap().to_owned()
    }

    /// The web server leads to a gateway at another address from now on.
    pub(crate) fn lead_to(&mut self, address: IpAddr) {
        self.link = self.link.replace("127.0.0.1", &address.to_string());
    }

    /// Accepts the mail. Gives the page behind that.
    pub(crate) async fn accept(&self, site: &Site, recipient: &str) -> String {
        let code = self.code(site, recipient).await;
        self.send("/accept", &format!("code={code}")).await
    }

    /// What a page says.
    pub(crate) async fn read(&self, below: &str) -> String {
        String::from_utf8(self.load(below, None).await).unwrap()
    }

    /// What is there, to the byte.
    pub(crate) async fn download(&self, below: &str) -> Vec<u8> {
        self.load(below, None).await
    }

    /// Sends a form, and follows to the page behind it.
    pub(crate) async fn send(&self, below: &str, form: &str) -> String {
        String::from_utf8(self.load(below, Some(form)).await).unwrap()
    }

    /// Sends a form that is answered with an error page, and returns that page.
    pub(crate) async fn send_in_vain(&self, below: &str, form: &str) -> String {
        let loaded = self.curl(below, Some(form)).await;
        assert!(!loaded.status.success(), "{}{below}: {loaded:?}", self.link);
        String::from_utf8(loaded.stdout).unwrap()
    }

    async fn load(&self, below: &str, form: Option<&str>) -> Vec<u8> {
        let loaded = self.curl(below, form).await;
        assert!(loaded.status.success(), "{}{below}: {loaded:?}", self.link);
        loaded.stdout
    }

    async fn curl(&self, below: &str, form: Option<&str>) -> std::process::Output {
        let cookies: PathBuf = self.folder.path().join("cookies");
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "--location",
            "--max-time",
            "120",
            "-H",
            "Accept-Language: en",
            "-b",
        ]);
        curl.arg(&cookies).arg("-c").arg(&cookies).arg(format!("{}{below}", self.link));
        if let Some(form) = form {
            curl.args(["--data", form]);
        }
        curl.kill_on_drop(true).output().await.unwrap()
    }
}
