//! Whether the mail of every domain is DKIM-signed. A trial mail is shown to the milters as Postfix would show it, so
//! this works with any signer, and sends nothing.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::postfix::Postfix;
use super::{Check, Finding, Severity};
use crate::common::network;
use crate::config::Config;
use crate::frontends::lmtp::dkim_tag;
use crate::services::smtp::dns;

/// The milter protocol's version, the changes that a milter may make, and the steps that it may skip.
const MILTER_OPTIONS: [u32; 3] = [6, 0x1ff, 0x37f];
const MAX_PACKET_BYTES: u32 = 1 << 20;

/// The finding for a relay whose DKIM signatures can't be tested from this machine.
pub(super) fn unverified_signing_finding(config: &Config, message: &str) -> Finding {
    let check = Check { name: "DKIM", subject: "relay.signs_later" };
    if config.relay.signs_later {
        let advice =
            "send a certified mail from each customer domain, and look for dkim=pass where it arrives";
        return check.finding(
            Severity::Note,
            "a later server is said to sign, which was not checked",
            advice,
        );
    }
    let advice = "have a milter such as OpenDKIM sign at Postfix's re-injection port; or, if a later server signs \
                  for the gateway's and all customers' domains, set relay.signs_later = true";
    check.failure(message, advice)
}

pub(super) async fn check_dkim(postfix: &Postfix, config: &Config, time_limit: Duration) -> Vec<Finding> {
    let service = postfix.reinjection_service(config.relay.address).filter(|_| config.relay.host.is_none());
    let Some(service) = service else { return Vec::new() };
    if config.relay.signs_later || postfix.milters(service).is_empty() {
        return vec![unverified_signing_finding(
            config,
            &format!("no milter signs the mail that {service} accepts"),
        )];
    }
    let mut findings = Vec::new();
    for domain in config.customers.iter().chain([&config.domain]) {
        let check = Check { name: "DKIM", subject: domain };
        let key_lookup = timeout(time_limit, signing_key_name(postfix, service, config, domain)).await;
        findings.push(match key_lookup.context("a milter does not answer").flatten() {
            Ok(Some(name)) => check_dns_key(check, config, &name).await,
            Ok(None) => check.failure(
                "mail from this domain is not signed for it, so it fails DMARC",
                "add the domain to the signer, as Domain or SigningTable in /etc/opendkim.conf, and restart that",
            ),
            Err(error) => check.failure(
                format!("mail from this domain is not known to be signed: {error:#}"),
                "start the milter, and run this command as a user who may use its socket",
            ),
        });
    }
    findings
}

async fn check_dns_key(check: Check<'_>, config: &Config, name: &str) -> Finding {
    let advice = "publish the key there: `fairpost-gateway domain DOMAIN` prints a customer's record";
    match dns::has_dkim_key(config.relay.resolver, name).await {
        Ok(true) => check.ok(format!("mail from this domain is signed, and the DNS has a key at {name}")),
        Ok(false) => check
            .failure(format!("mail from this domain is signed, but the DNS has no key at {name}"), advice),
        Err(error) => {
            check.finding(Severity::Warning, format!("{name} could not be looked up: {error}"), advice)
        }
    }
}

/// The DNS name of the key with which a milter signs for this domain or a parent of it.
async fn signing_key_name(
    postfix: &Postfix,
    service: &str,
    config: &Config,
    domain: &str,
) -> anyhow::Result<Option<String>> {
    let commands = trial_mail_commands(postfix, service, config, domain);
    let mut result = Ok(None);
    for milter in postfix.milters(service) {
        let milter_session = async {
            match milter.address.split_once(':').context("its address has no type")? {
                ("inet", address) => collect_signatures(network::connect(address).await?, &commands).await,
                (_, path) => {
                    // For a chrooted smtpd, even an absolute path is inside the queue directory.
                    let queue = Path::new(postfix.value("", "queue_directory"));
                    let chrooted_path = queue.join(path.trim_start_matches('/'));
                    let path = if chrooted_path.exists() { chrooted_path } else { queue.join(path) };
                    collect_signatures(UnixStream::connect(path).await?, &commands).await
                }
            }
        };
        let aligned_key_name = |signature: &String| {
            let (selector, signer) = (dkim_tag(signature, "s")?, dkim_tag(signature, "d")?);
            let is_aligned = format!(".{}", domain.to_ascii_lowercase()).ends_with(&format!(".{signer}"));
            is_aligned.then(|| format!("{selector}._domainkey.{signer}"))
        };
        match milter_session.await.map(|signatures| signatures.iter().find_map(aligned_key_name)) {
            Ok(None) => {}
            Ok(name) => return Ok(name),
            Err(error) => result = Err(error.context(milter.address.to_owned())),
        }
    }
    result
}

/// The milter commands for a trial mail, each with the protocol flag by which a milter asks to skip it.
fn trial_mail_commands(
    postfix: &Postfix,
    service: &str,
    config: &Config,
    domain: &str,
) -> Vec<(u32, String)> {
    let [host, daemon] = ["myhostname", "milter_macro_daemon_name"].map(|name| postfix.value(service, name));
    let client = config.relay.address.ip();
    let gateway_domain = &config.domain;
    let family = if client.is_ipv4() { 4 } else { 6 };
    vec![
        (0, format!("DCj\0{host}\0{{daemon_name}}\0{daemon}\0")),
        (0x1, format!("C[{client}]\0{family}\0\0{client}\0")),
        (0x2, format!("H{gateway_domain}\0")),
        (0, "DMi\0fairpost-check\0".to_owned()),
        (0x4, format!("M<bounce@{gateway_domain}>\0")),
        (0x8, format!("R<postmaster@{gateway_domain}>\0")),
        (0x200, "T".to_owned()),
        (0x20, format!("LFrom\0postmaster@{domain}\0")),
        (0x20, format!("LDate\0{}\0", mail_builder::headers::date::Date::now().to_rfc822())),
        (0x40, "N".to_owned()),
        (0x10, "BA trial by fairpost-gateway check.\r\n".to_owned()),
        (0, "E".to_owned()),
    ]
}

/// The DKIM signatures that a milter adds.
async fn collect_signatures(
    mut milter: impl AsyncRead + AsyncWrite + Unpin,
    commands: &[(u32, String)],
) -> anyhow::Result<Vec<String>> {
    send_packet(&mut milter, &[b"O", MILTER_OPTIONS.map(u32::to_be_bytes).as_flattened()].concat()).await?;
    let skipped_step_flags = u32::from_be_bytes(
        receive_packet(&mut milter).await?.get(9..13).context("it is no milter")?.try_into()?,
    );
    let mut signatures = Vec::new();
    for (_, command) in commands.iter().filter(|(flag, _)| flag & skipped_step_flags == 0) {
        send_packet(&mut milter, command.as_bytes()).await?;
        // Macros get no reply.
        while !command.starts_with('D') {
            match receive_packet(&mut milter).await?.as_slice() {
                [b'c', ..] => break,
                [b'a', ..] => return Ok(signatures),
                [b'd' | b'r' | b't' | b'y', ..] => bail!("it refuses the trial mail: see its log"),
                [b'h', field @ ..] | [b'i', _, _, _, _, field @ ..] => {
                    let field = String::from_utf8_lossy(field).to_ascii_lowercase();
                    signatures
                        .extend(field.strip_prefix("dkim-signature\0").map(|value| value.replace('\0', "")));
                }
                _ => {}
            }
        }
    }
    Ok(signatures)
}

async fn send_packet(milter: &mut (impl AsyncWrite + Unpin), packet: &[u8]) -> anyhow::Result<()> {
    Ok(milter.write_all(&[&u32::try_from(packet.len())?.to_be_bytes(), packet].concat()).await?)
}

async fn receive_packet(milter: &mut (impl AsyncRead + Unpin)) -> anyhow::Result<Vec<u8>> {
    let length = milter.read_u32().await?;
    ensure!(length <= MAX_PACKET_BYTES, "it is no milter");
    let mut packet = vec![0; length as usize];
    milter.read_exact(&mut packet).await?;
    Ok(packet)
}
