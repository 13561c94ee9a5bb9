//! The demo without a browser: Anna writes, Ben reads, and Anna's delivery certificate is verified.

use std::path::Path;

use anyhow::{Context as _, ensure};
use fairpost::internal::sandbox;
use mail_builder::MessageBuilder;
use mail_builder::headers::text::Text;
use mail_parser::MessageParser;
use reqwest::header::{COOKIE, SET_COOKIE};

use super::pages::PageState;
use super::recipient::{expect_redirect, find_word, http_client, is_one_time_code};
use super::{ANNA, BEN, PASSPHRASE};

const SUBJECT: &str = "Notice of termination";
/// What only Ben may read, once he has accepted.
const SECRET_TEXT: &str = "The lease ends in June.";

/// Selects the lines of `fairpost verify` that the demo prints.
const PRINTED_LINE_PREFIXES: [&str; 6] = ["Verdict", "Existed", "Recorded", "From", "To", "Seal "];

/// Runs the script, with the cluster's files in `directory`. An error says which step failed.
pub(super) async fn run_script(
    directory: &Path,
    state: &PageState,
    print_line: &impl Fn(&str),
) -> anyhow::Result<()> {
    let mail = MessageBuilder::new()
        .from(("Anna", ANNA))
        .to(BEN)
        .subject(SUBJECT)
        .header("Fairpost-Passphrase", Text::new(PASSPHRASE))
        .text_body(format!("Dear Ben,\n\n{SECRET_TEXT}\n\nAnna\n"))
        .write_to_string()?;
    state.submitter.submit(&state.gateway.config, ANNA, BEN, &mail).await?;
    print_line(
        "Anna presses \"send\" in her mail program. The gateway seals the mail, and it goes on to Ben.",
    );

    let link =
        state.mailboxes.wait_for_mail(BEN, 0, |mail| find_word(mail, |word| word.contains("/m/"))).await;
    print_line(&format!(
        "Ben finds a mail in his mailbox, which shows only the sender and a link:\n  {link}"
    ));
    let browser = http_client()?;
    let page = browser.get(&link).send().await?.error_for_status()?.text().await?;
    ensure!(
        page.contains(ANNA) && !page.contains(SECRET_TEXT),
        "expected the pickup page to show the sender and none of the mail's content, but found:\n{page}"
    );

    // A link scanner could follow the link and submit its forms, so accepting needs a code from Ben's mailbox.
    expect_redirect(browser.post(format!("{link}/code")).send().await?)?;
    let code = state.mailboxes.wait_for_mail(BEN, 0, |mail| find_word(mail, is_one_time_code)).await;
    print_line(&format!(
        "He has a code sent to his mailbox, types {code} and the passphrase that Anna told him, and accepts."
    ));
    let accept_response = expect_redirect(
        browser
            .post(format!("{link}/accept"))
            .form(&[("code", code.as_str()), ("factor", PASSPHRASE)])
            .send()
            .await?,
    )?;
    let cookie = accept_response
        .headers()
        .get(SET_COOKIE)
        .context("expected a session cookie after the recipient accepted the mail, but got none")?;
    let cookie = cookie.to_str()?.split(';').next().unwrap_or_default().to_owned();
    let text =
        browser.get(format!("{link}/mail/whole")).header(COOKIE, cookie).send().await?.error_for_status()?;
    ensure!(
        text.text().await?.contains(SECRET_TEXT),
        "the downloaded mail does not contain the text that the demo sent"
    );
    print_line("The cluster has his signed receipt, and he reads Anna's mail.");

    let certificate = state.mailboxes.wait_for_mail(ANNA, 0, attached_certificate).await;
    std::fs::write(directory.join("certificate.pdf"), certificate)?;
    print_line("Anna finds the delivery certificate in her inbox. A court can verify it offline:");
    let mut verify_command = sandbox::sibling("fairpost")?;
    verify_command
        .args([
            "verify",
            "--cluster",
            "cluster/cluster.trust",
            "--seal-ca",
            "gateway/seal-ca.crt",
            "certificate.pdf",
        ])
        .current_dir(directory);
    let verify_output = sandbox::output(&mut verify_command).await?;
    print_line("  $ fairpost verify --cluster cluster.trust --seal-ca seal-ca.crt certificate.pdf");
    let excerpt =
        verify_output.lines().filter(|line| PRINTED_LINE_PREFIXES.iter().any(|name| line.starts_with(name)));
    excerpt.for_each(|line| print_line(&format!("  {line}")));
    let pickup = link.split("/m/").next().unwrap_or_default();
    browser.get(format!("{pickup}/verify")).send().await?.error_for_status()?;
    print_line(&format!(
        "So can anybody in a browser, on the page that the certificate names:\n  {pickup}/verify"
    ));
    Ok(())
}

fn attached_certificate(mail: &[u8]) -> Option<Vec<u8>> {
    let mail = MessageParser::default().parse(mail)?;
    let attachment = mail.attachments().find(|part| part.attachment_name() == Some("certificate.pdf"))?;
    Some(attachment.decoded().into_owned())
}
