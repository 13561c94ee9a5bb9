//! Sends a mailing through the portal.

use fairpost_tests::eventually;
use tokio::process::Command;

use super::{CONTENT, Run, SENDER};

impl Run {
    pub(super) async fn send_mailing(&self, portal: &str, recipients: &[String]) {
        let cookies = tempfile::NamedTempFile::new().unwrap();
        // Returns the last URL and its page.
        let load = async |url: &str, option: &str, fields: &[String]| {
            let mut curl = Command::new("curl");
            curl.args(["-sL", "--fail-with-body", "-w", "%{stderr}%{url_effective}", url]);
            curl.arg("-b").arg(cookies.path()).arg("-c").arg(cookies.path());
            let output = curl.args(fields.iter().flat_map(|field| [option, field])).output().await.unwrap();
            let [url, page] = [output.stderr, output.stdout].map(|bytes| String::from_utf8(bytes).unwrap());
            assert!(output.status.success(), "{url}: {page}");
            (url, page)
        };
        let revision = |page: &str| {
            let (_, rest) = page.split_once("name=\"revision\" value=\"").unwrap_or_else(|| panic!("{page}"));
            format!("revision={}", rest.split('"').next().unwrap())
        };
        let address = format!("address={SENDER}");
        load(&format!("{portal}/sign-in"), "--data", std::slice::from_ref(&address)).await;
        let mailed = async || {
            let state = self.provider.relay.state();
            let mail =
                state.taken.iter().rfind(|mail| mail.to == SENDER && mail.text.contains("Your code:"))?;
            Some(mail.text.split_once("Your code:")?.1.split_whitespace().take(3).collect::<String>())
        };
        let code = eventually("the code for the portal", mailed).await.unwrap();
        load(&format!("{portal}/sign-in/code"), "--data", &[address, format!("code={code}")]).await;

        let (draft, form) = load(&format!("{portal}/new"), "", &[]).await;
        let table = format!("table={}", recipients.join("\n"));
        let fields = [
            "mailing=1".to_owned(),
            "subject=Rent".to_owned(),
            format!("text={CONTENT}"),
            table,
            revision(&form),
        ];
        let (review, page) = load(&draft, "--form-string", &fields).await;
        let (url, page) = load(&review, "--data", &[revision(&page), "send=1".to_owned()]).await;
        assert!(url.contains("/mailings/"), "{url}: {page}");
    }
}
