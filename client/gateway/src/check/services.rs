//! Texts and logos, the seal, and the services behind second factors.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::timeout;

use super::{Check, Finding, Severity};
use crate::Config;
use crate::brand::Brands;
use crate::clusters::ClusterPool;
use crate::gateway::check_days;
use crate::i18n::Catalog;
use crate::oidc::OpenIdProvider;
use crate::pdf_seal::PdfSealer;
use crate::sms::SmsService;

/// The seal's certificate should be renewed if it expires within this many days.
const SEAL_RENEWAL_DAYS: u64 = 30;

pub(super) async fn look(config: &Config, patience: Duration) -> Vec<Finding> {
    let mut checks = vec![profiles(config)];
    checks.extend(texts(config));
    if let Some(settings) = &config.seal {
        checks.push(seal(settings, patience).await);
    }
    if let Some(settings) = &config.sms {
        let check = Check { name: "sms", subject: "" };
        checks.push(match SmsService::open(settings) {
            Ok(_) => check.is(
                Severity::Note,
                "the SMS service was not called",
                "send yourself a mail with the header Fairpost-SMS to test the SMS service",
            ),
            Err(error) => check.fails(format!("{error:#}"), "fix the table [sms]"),
        });
    }
    let portal_domains = config.portal.iter().flat_map(|portal| &portal.domains);
    let for_senders = portal_domains.filter_map(|(name, domain)| Some((name, domain.oidc.as_ref()?)));
    for (name, settings) in config.oidc.iter().chain(for_senders) {
        let check = Check { name: "oidc", subject: name };
        let ask = async {
            anyhow::Ok(
                timeout(patience, OpenIdProvider::open(settings)?.check())
                    .await
                    .context("the OpenID provider did not answer in time")??,
            )
        };
        checks.push(match ask.await {
            Ok(()) => {
                check.ok("the provider did not reject the client secret; only a login tests its claims")
            }
            Err(error) => check.fails(
                format!("{error:#}"),
                "those who need this login can't accept or send mail until the OpenID provider works",
            ),
        });
    }
    checks
}

fn profiles(config: &Config) -> Finding {
    let check = Check { name: "profiles", subject: "" };
    // A cluster that can't be opened has a finding of its own.
    let days = || {
        ClusterPool::open(&config.clusters, &config.data)
            .map_or(Ok(()), |clusters| check_days(config, &clusters))
    };
    match Brands::open(config).and_then(|_| days()) {
        Ok(()) => check.ok("names, logos, links and deadlines are valid"),
        Err(error) => {
            check.fails(format!("{error:#}"), "fix this setting: the gateway does not start with it")
        }
    }
}

fn texts(config: &Config) -> Vec<Finding> {
    let catalog = match Catalog::open(config.texts.as_deref(), &config.language) {
        Ok(catalog) => catalog,
        Err(error) => {
            return vec![
                Check { name: "texts", subject: "" }
                    .fails(format!("{error:#}"), "fix this setting: the gateway does not start with it"),
            ];
        }
    };
    let finding = |texts: &crate::i18n::LocalizedTexts| {
        let (missing, check) = (texts.missing(), Check { name: "texts", subject: texts.code() });
        let found = format!(
            "{} translations are missing and shown in English, such as {}",
            missing.len(),
            missing.first()?
        );
        Some(check.is(Severity::Warning, found, "`fairpost-gateway texts` prints all texts"))
    };
    catalog.iter().filter_map(finding).collect()
}

async fn seal(settings: &crate::config::PdfSigningConfig, patience: Duration) -> Finding {
    let check = Check { name: "seal", subject: "" };
    let seal = match PdfSealer::open(settings) {
        Ok(seal) => seal,
        Err(error) => {
            return check.fails(
                format!("{error:#}"),
                "fix the table [seal]: the gateway does not start with these settings",
            );
        }
    };
    if let Err(error) =
        timeout(patience, seal.check()).await.context("signing a test PDF timed out").flatten()
    {
        return check.fails(
            format!("{error:#}"),
            "delivery certificates are delayed until PDF signing works again; nothing is lost",
        );
    }
    let days = seal.expires().seconds().saturating_sub(fairpost::now().seconds()) / 86_400;
    let found = format!(
        "a test PDF signature (seal) by {:?} succeeded; its certificate has {days} days left",
        seal.name()
    );
    match settings.timestamp_url {
        _ if days < SEAL_RENEWAL_DAYS => check.is(
            Severity::Warning,
            found,
            "renew the seal's certificate, which signs PDFs: once it has expired, no delivery certificate is issued",
        ),
        None => check.is(
            Severity::Note,
            found,
            "without `timestamp_url`, readers can't validate a PDF's signature after its certificate has expired",
        ),
        Some(_) => check.ok(found),
    }
}
