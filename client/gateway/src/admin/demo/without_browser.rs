//! The demo without a browser: Anna writes, Ben reads, and Anna's delivery certificate is verified.

use std::path::Path;

use anyhow::{Context as _, ensure};
use fairpost::sandbox;
use mail_builder::MessageBuilder;
use mail_builder::headers::text::Text;
use mail_parser::{MessageParser, MimeHeaders as _};
use reqwest::header::{COOKIE, SET_COOKIE};

use super::pages::PageState;
use super::recipient::{browser, is_code, went, word};
use super::{ANNA, BEN, PASSPHRASE};

const SUBJECT: &str = "Notice of termination";
/// What only Ben may read, once he has accepted.
const SECRET: &str = "The lease ends in June.";

/// What is told of the judgment: it is longer.
const TOLD: [&str; 6] = ["Verdict", "Existed", "Recorded", "From", "To", "Seal "];

/// Runs the script, with the cluster's files in `folder`. An error says which step failed.
pub(super) async fn play(folder: &Path, desk: &PageState, tell: &impl Fn(&str)) -> anyhow::Result<()> {
    let mail = MessageBuilder::new()
        .from(("Anna", ANNA))
        .to(BEN)
        .subject(SUBJECT)
        .header("Fairpost-Passphrase", Text::new(PASSPHRASE))
        .text_body(format!("Dear Ben,\n\n{SECRET}\n\nAnna\n"))
        .write_to_string()?;
    desk.door.hand_in(ANNA, BEN, &mail).await?;
    tell("Anna presses \"send\" in her mail program. The gateway seals the mail, and it goes on to Ben.");

    let link = desk.mailboxes.find(BEN, 0, |mail| word(mail, |word| word.contains("/m/"))).await;
    tell(&format!("Ben finds a mail in his mailbox, which shows only the sender and a link:\n  {link}"));
    let browser = browser()?;
    let page = browser.get(&link).send().await?.error_for_status()?.text().await?;
    ensure!(
        page.contains(ANNA) && !page.contains(SECRET),
        "expected the pickup page to show the sender and none of the mail's content, but found:\n{page}"
    );

    // Elsewhere a link scanner opens and presses everything; the code is in Ben's mailbox alone.
    went(browser.post(format!("{link}/code")).send().await?)?;
    let code = desk.mailboxes.find(BEN, 0, |mail| word(mail, is_code)).await;
    tell(&format!(
        "He has a code sent to his mailbox, types {code} and the passphrase that Anna told him, and accepts."
    ));
    let accepted = went(
        browser
            .post(format!("{link}/accept"))
            .form(&[("code", code.as_str()), ("factor", PASSPHRASE)])
            .send()
            .await?,
    )?;
    let cookie = accepted
        .headers()
        .get(SET_COOKIE)
        .context("expected a session cookie after the recipient accepted the mail, but got none")?;
    let cookie = cookie.to_str()?.split(';').next().unwrap_or_default().to_owned();
    let text =
        browser.get(format!("{link}/mail/whole")).header(COOKIE, cookie).send().await?.error_for_status()?;
    ensure!(
        text.text().await?.contains(SECRET),
        "the downloaded mail does not contain the text that the demo sent"
    );
    tell("The cluster has his signed receipt, and he reads Anna's mail.");

    let certificate = desk.mailboxes.find(ANNA, 0, certificate).await;
    std::fs::write(folder.join("certificate.pdf"), certificate)?;
    tell("Anna finds the delivery certificate in her inbox. A court can verify it offline:");
    let mut judge = sandbox::sibling("fairpost")?;
    judge
        .args([
            "verify",
            "--cluster",
            "cluster/cluster.trust",
            "--seal-ca",
            "gateway/seal-ca.crt",
            "certificate.pdf",
        ])
        .current_dir(folder);
    let judged = sandbox::output(&mut judge).await?;
    tell("  $ fairpost verify --cluster cluster.trust --seal-ca seal-ca.crt certificate.pdf");
    let told = judged.lines().filter(|line| TOLD.iter().any(|name| line.starts_with(name)));
    told.for_each(|line| tell(&format!("  {line}")));
    let pickup = link.split("/m/").next().unwrap_or_default();
    browser.get(format!("{pickup}/verify")).send().await?.error_for_status()?;
    tell(&format!("So can anybody in a browser, on the page that the certificate names:\n  {pickup}/verify"));
    Ok(())
}

fn certificate(mail: &[u8]) -> Option<Vec<u8>> {
    let mail = MessageParser::default().parse(mail)?;
    let found = mail.attachments().find(|part| part.attachment_name() == Some("certificate.pdf"))?;
    Some(found.contents().to_vec())
}
