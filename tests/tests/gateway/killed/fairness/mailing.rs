//! A clerk who is signed in to the portal.

use fairpost_tests::eventually;
use tempfile::NamedTempFile;
use tokio::process::Command;

use super::{CONTENT, FairnessRun};

pub(super) struct Clerk {
    portal: String,
    cookies: NamedTempFile,
}

/// Returns the text that follows `prefix` on a page, up to the end of its HTML attribute.
pub(super) fn attribute<'p>(page: &'p str, prefix: &str) -> &'p str {
    page.split_once(prefix).unwrap_or_else(|| panic!("{prefix}: {page}")).1.split('"').next().unwrap()
}

impl Clerk {
    pub(super) async fn sign_in(run: &FairnessRun, portal: &str, user: &str) -> Self {
        let clerk = Self { portal: portal.to_owned(), cookies: NamedTempFile::new().unwrap() };
        let (address, earlier_count) = (format!("address={user}"), run.provider.relay.state().queued.len());
        clerk.load(&format!("{portal}/sign-in"), "--data", std::slice::from_ref(&address)).await;
        let find_code = async || {
            let state = run.provider.relay.state();
            let mut new_mails = state.queued[earlier_count..].iter();
            let mail = new_mails.rfind(|mail| mail.to == user && mail.text.contains("Your code:"))?;
            Some(mail.text.split_once("Your code:")?.1.split_whitespace().take(3).collect::<String>())
        };
        let code = eventually("the code for the portal", find_code).await.unwrap();
        clerk.load(&format!("{portal}/sign-in/code"), "--data", &[address, format!("code={code}")]).await;
        clerk
    }

    /// Returns the last URL and its page.
    pub(super) async fn load(&self, url: &str, option: &str, fields: &[String]) -> (String, String) {
        let mut curl = Command::new("curl");
        curl.args(["-sL", "--fail-with-body", "-w", "%{stderr}%{url_effective}", url]);
        curl.arg("-b").arg(self.cookies.path()).arg("-c").arg(self.cookies.path());
        let output = curl.args(fields.iter().flat_map(|field| [option, field])).output().await.unwrap();
        let [url, page] = [output.stderr, output.stdout].map(|bytes| String::from_utf8(bytes).unwrap());
        assert!(output.status.success(), "{url}: {page}");
        (url, page)
    }

    /// Submits an empty form to `action`, and returns the resulting page.
    pub(super) async fn press(&self, action: &str) -> String {
        self.load(action, "--data", &[String::new()]).await.1
    }

    /// Returns the mailing's URL.
    pub(super) async fn send_mailing(&self, recipients: &[String]) -> String {
        let revision = |page: &str| format!("revision={}", attribute(page, "name=\"revision\" value=\""));
        let (draft, form) = self.load(&format!("{}/new", self.portal), "", &[]).await;
        let table = format!("table={}", recipients.join("\n"));
        let fields = [
            "mailing=1".to_owned(),
            "subject=Rent".to_owned(),
            format!("text={CONTENT}"),
            table,
            revision(&form),
        ];
        let (review, page) = self.load(&draft, "--form-string", &fields).await;
        let (url, page) = self.load(&review, "--data", &[revision(&page), "send=1".to_owned()]).await;
        assert!(url.contains("/mailings/"), "{url}: {page}");
        url
    }
}
