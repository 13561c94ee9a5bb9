//! Mails that a rule in a customer's hosted mail service, such as Microsoft 365, routes here.
//!
//! Such a service does not log in, and its tenants share addresses and certificates. So the sender is the address in
//! From, and counts only with all of these:
//!
//! - the secret of that address's domain, which the rule adds, since a signed mail alone could be replayed;
//! - a DKIM signature by exactly that domain over the whole body, since the secret alone may leak;
//! - TLS to Postfix.
//!
//! A bounce would return the secret, so no mail with any customer's secret is refused here: its sender is notified.

use std::collections::HashSet;

use fairpost::Address;
use fairpost::internal::address;
use fairpost_common::text::sanitized_line;
use sha2::{Digest as _, Sha256};

use super::reply::Reply;
use super::{bounce, submission};
use crate::config::Config;
use crate::delivery::certify_mail::mail_header::{self, MailHeader};
use crate::delivery::certify_mail::{SubmissionRejection, SubmittedMail, submit};
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, TextBlock};
use crate::model::domain;
use crate::services::smtp::{self, ReturnPath};
use crate::storage::files::SpooledBuffer;

/// The selector of this provider's own signatures, which prove nothing about who is submitting.
const OWN_DKIM_SELECTOR: &str = "header.s=fairpost";

pub(super) async fn handle_mail(gateway: &Gateway, from: &str, to: &str, mail: SpooledBuffer) -> Reply {
    authenticate_and_certify(gateway, from, to, mail).await.unwrap_or_else(Reply::from)
}

async fn authenticate_and_certify(
    gateway: &Gateway,
    from: &str,
    to: &str,
    mut mail: SpooledBuffer,
) -> Result<Reply, SubmissionRejection> {
    let header = MailHeader::read(&mut mail)?.ok_or(SubmissionRejection::Header)?;
    let author = submission::author(&header);
    let Some(secret_domain) = owner_of_secret(&gateway.config, &header, author.as_ref()) else {
        let text = "this mail was not sent, because it lacks the connector's secret for its From address: please \
                    forward this report to your administrator";
        return Ok(Reply::new(550, "5.7.1", text));
    };
    // An out-of-office reply may repeat the subject tag that routes mail to the connector.
    if from.is_empty() || header.last_value("auto-submitted").to_ascii_lowercase().starts_with("auto-replied")
    {
        return Ok(Reply::new(250, "2.0.0", "dropped: an automatic reply is not certified"));
    }
    let Some(sender) = author.clone().filter(|author| domain(author).eq_ignore_ascii_case(secret_domain))
    else {
        let problem = "the mail's From address is not exactly in the domain whose rule has routed it here";
        // A forwarded mail's author is a stranger, whereas Postfix has checked the return path's domain.
        let subdomain_author = author.filter(|author| domain(author).ends_with(&format!(".{secret_domain}")));
        if let Some(sender) = subdomain_author.or_else(|| address::read(from).ok()) {
            notify_not_sent(gateway, &header, &sender, to, Some("notify-other-domain"), Some(problem))
                .await?;
        }
        return Ok(Reply::new(250, "2.0.0", format!("not certified: {problem}")));
    };
    let is_unsigned = header.count("dkim-signature") == 0;
    let (advice_text_id, details) = match (check_origin(&header, domain(&sender)), address::read(to)) {
        (Err(_), Ok(recipient)) if is_unsigned && domain(&recipient) == domain(&sender) => {
            (Some("notify-colleague"), None)
        }
        (Err(problem), _) => (Some("notify-needs-setting"), Some(problem)),
        (Ok(()), Ok(recipient)) if !bounce::is_for_gateway(&gateway.config, to) => {
            match submit(gateway, SubmittedMail::new(sender.clone(), recipient, mail)).await {
                Ok((mail, repetition)) => return Ok(submission::certified_reply(&mail, repetition)),
                Err(rejection) if rejection.is_temporary() => return Err(rejection),
                Err(rejection) if submission::lacks_sms_number(&rejection) => {
                    (Some("notify-needs-number"), None)
                }
                Err(
                    rejection @ (SubmissionRejection::Option { .. }
                    | SubmissionRejection::UnknownOption { .. }),
                ) => (Some("notify-needs-setting"), Some(rejection.to_string())),
                Err(rejection) => (None, Some(rejection.to_string())),
            }
        }
        (Ok(()), _) => (Some("notify-check-address"), None),
    };
    notify_not_sent(gateway, &header, &sender, to, advice_text_id, details.as_deref()).await?;
    let reason = details.as_deref().or(advice_text_id).unwrap_or_default();
    Ok(Reply::new(250, "2.0.0", format!("not certified, and the sender was notified: {reason}")))
}

/// A customer domain whose connector secret is in the header. The author's domain is preferred.
fn owner_of_secret<'c>(config: &'c Config, header: &MailHeader, author: Option<&Address>) -> Option<&'c str> {
    let configured_digests = &config.connector.as_ref()?.secrets;
    let header_digests: HashSet<_> =
        header.connector_secrets().map(|secret| hex::encode(Sha256::digest(secret))).collect();
    let author_entry = author.and_then(|author| configured_digests.get_key_value(domain(author)));
    let is_in_header = |digest: &String| header_digests.contains(&digest.to_ascii_lowercase());
    author_entry
        .into_iter()
        .chain(configured_digests)
        .find(|(_, digests)| digests.iter().any(is_in_header))
        .map(|(name, _)| name.as_str())
}

/// Checks what Postfix and OpenDKIM have recorded at the top of the header.
pub(super) fn check_origin(header: &MailHeader, domain: &str) -> Result<(), String> {
    let first_value = |name| header.raw_values(name).next().unwrap_or_default().to_ascii_lowercase();
    if !first_value("received").contains(") with esmtps ") {
        return Err("the mail did not reach the connector over TLS".to_owned());
    }
    let signatures: Vec<String> =
        header.raw_values("dkim-signature").map(|value| value.to_ascii_lowercase()).collect();
    // The verifier quotes these tags in its results, where other characters could pass for a result of their own.
    let has_safe_tags = |signature: &String| {
        let mut quoted_tags = tags(signature).filter(|(name, _)| ["a", "d", "i", "s"].contains(name));
        quoted_tags.all(|(_, value)| {
            value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_+@".contains(&byte))
        })
    };
    let domain_signatures: Vec<_> =
        signatures.iter().filter(|signature| dkim_tag(signature, "d") == Some(domain)).collect();
    let covers_body = !domain_signatures.is_empty()
        && domain_signatures.iter().all(|signature| dkim_tag(signature, "l").is_none());
    let (results, signer) = (first_value("authentication-results"), format!("header.d={domain}"));
    // OpenDKIM's comments contain semicolons.
    let results: String = results.split(['(', ')']).step_by(2).collect();
    let has_passed = results.split(';').skip(1).any(|result| {
        let words: Vec<&str> = result.split_whitespace().collect();
        words.first() == Some(&"dkim=pass")
            && words.contains(&signer.as_str())
            && !words.contains(&OWN_DKIM_SELECTOR)
    });
    if has_passed && covers_body && signatures.iter().all(has_safe_tags) {
        return Ok(());
    }
    Err(format!(
        "the mail has no valid DKIM signature by {domain}: enable DKIM for this domain in the mail service. \
         Microsoft 365 signs no mail between the domains of one organisation"
    ))
}

/// The value of a tag in a DKIM signature (RFC 6376 §3.2).
pub(crate) fn dkim_tag<'s>(signature: &'s str, tag_name: &str) -> Option<&'s str> {
    tags(signature).find(|(name, _)| *name == tag_name).map(|(_, value)| value)
}

fn tags(signature: &str) -> impl Iterator<Item = (&str, &str)> {
    signature
        .split(';')
        .filter_map(|tag| tag.split_once('='))
        .map(|(name, value)| (name.trim(), value.trim()))
}

/// Tells the sender, in her language, that the mail was not sent. `advice_text_id` is the id of a text.
async fn notify_not_sent(
    gateway: &Gateway,
    header: &MailHeader,
    sender: &Address,
    to: &str,
    advice_text_id: Option<&str>,
    details: Option<&str>,
) -> anyhow::Result<()> {
    let (config, bytes) = (&gateway.config, header.bytes());
    let language = gateway.texts.accepted(&header.last_value("content-language"));
    let (brand, texts) =
        gateway.brand_and_texts(Some(sender), language.map_or(&config.language, |texts| texts.code()));
    let mut paragraphs = vec![texts.format("notify-not-sent", &[("recipient", &sanitized_line(to, 254))])];
    paragraphs.extend(advice_text_id.map(|id| texts.get(id)));
    paragraphs.extend(details.map(|reason| texts.format("notify-details", &[("reason", reason)])));
    let mut blocks: Vec<_> = paragraphs.into_iter().map(TextBlock::Paragraph).collect();
    blocks.extend(config.portal_url_for(sender).map(|url| TextBlock::Link {
        label: texts.get("notify-portal-button"),
        introduction: texts.get("notify-send-in-portal"),
        url: format!("{url}/new"),
    }));
    let subject = mail_header::one_line(&fairpost_mime::mime::subject(&bytes));
    let subject =
        texts.format("notify-subject", &[("outcome", &texts.get("outcome-not-sent")), ("subject", &subject)]);
    let mut message = Message {
        trace_fields: Vec::new(),
        from: (texts.get("service-name"), format!("receipts@{}", config.domain)),
        to: sender.clone(),
        title: subject.clone(),
        subject,
        date: fairpost::now(),
        id: format!(
            "{:.32}@{}",
            hex::encode(Sha256::digest([&bytes, to.as_bytes()].concat())),
            config.domain
        ),
        extra_fields: vec![("Auto-Submitted", "auto-replied".to_owned())],
        blocks,
        attachments: Vec::new(),
    };
    message.in_reply_to(&header.last_value("message-id"));
    match gateway
        .relay
        .send(Some(&ReturnPath::Ignored.address(config)), sender, message.write(&brand, &texts)?)
        .await
    {
        Err(smtp::Error::Permanent(reason)) => {
            tracing::warn!(reason, "cannot tell a sender that her mail was not sent")
        }
        result => result?,
    }
    Ok(())
}
