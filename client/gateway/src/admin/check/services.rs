//! Texts and logos, the seal, and the services behind second factors.

use std::time::Duration;

use anyhow::Context as _;
use fairpost::pades::{Level, SealedPdf};
use tokio::time::timeout;

use super::{Check, Finding, Severity, seal_lifetime};
use crate::common::i18n::Catalog;
use crate::config::{Config, PdfSigningConfig};
use crate::delivery::brand::Brands;
use crate::delivery::gateway::check_default_deadlines;
use crate::services::clusters::ClusterPool;
use crate::services::oidc::OpenIdProvider;
use crate::services::pdf_seal::PdfSealer;
use crate::services::sms::SmsService;

/// The seal's certificate should be renewed if it expires within this many days.
const SEAL_RENEWAL_DAYS: u64 = 30;
const SEAL_DELAYED_ADVICE: &str =
    "delivery certificates are delayed until PDF signing works again; nothing is lost";

pub(super) async fn check_services(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let mut findings = vec![check_branding_and_defaults(config)];
    findings.extend(check_translations(config));
    if let Some(settings) = &config.seal {
        findings.extend(check_seal(config, settings, time_limit).await);
    }
    if let Some(settings) = &config.sms {
        let check = Check { name: "sms", subject: "" };
        findings.push(match SmsService::open(settings) {
            Ok(_) => check.finding(
                Severity::Note,
                "the SMS service was not called",
                "send yourself a mail with the header Fairpost-SMS to test the SMS service",
            ),
            Err(error) => check.failure(format!("{error:#}"), "fix the table [sms]"),
        });
    }
    let portal_domains = config.portal.iter().flat_map(|portal| &portal.domains);
    let portal_providers = portal_domains.filter_map(|(name, domain)| Some((name, domain.oidc.as_ref()?)));
    for (name, settings) in config.oidc.iter().chain(portal_providers) {
        let check = Check { name: "oidc", subject: name };
        let probe = async {
            anyhow::Ok(
                timeout(time_limit, OpenIdProvider::open(settings)?.check())
                    .await
                    .context("the OpenID provider did not answer in time")??,
            )
        };
        findings.push(match probe.await {
            Ok(()) => {
                check.ok("the provider did not reject the client secret; only a login tests its claims")
            }
            Err(error) => check.failure(
                format!("{error:#}"),
                "those who need this login can't accept or send mail until the OpenID provider works",
            ),
        });
    }
    findings
}

fn check_branding_and_defaults(config: &Config) -> Finding {
    let check = Check { name: "profiles", subject: "" };
    // A cluster that can't be opened has a finding of its own.
    let check_deadlines = || {
        ClusterPool::open(&config.clusters, &config.data)
            .map_or(Ok(()), |clusters| check_default_deadlines(config, &clusters))
    };
    match Brands::open(config).and_then(|_| check_deadlines()) {
        Ok(()) => check.ok("names, logos, links and deadlines are valid"),
        Err(error) => {
            check.failure(format!("{error:#}"), "fix this setting: the gateway does not start with it")
        }
    }
}

fn check_translations(config: &Config) -> Vec<Finding> {
    let catalog = match Catalog::open(config.texts.as_deref(), &config.language) {
        Ok(catalog) => catalog,
        Err(error) => {
            return vec![
                Check { name: "texts", subject: "" }
                    .failure(format!("{error:#}"), "fix this setting: the gateway does not start with it"),
            ];
        }
    };
    let findings = |texts: &crate::common::i18n::LocalizedTexts| {
        let problems = [
            (texts.missing(), "translations are missing and shown in English"),
            (texts.unknown(), "translations have an unknown message ID and are never shown"),
        ];
        problems.map(|(ids, problem)| {
            let message = format!("{} {problem}, such as {}", ids.len(), ids.first()?);
            let check = Check { name: "texts", subject: texts.code() };
            Some(check.finding(Severity::Warning, message, "`fairpost-gateway texts` prints all texts"))
        })
    };
    catalog.iter().flat_map(findings).flatten().collect()
}

async fn check_seal(config: &Config, settings: &PdfSigningConfig, time_limit: Duration) -> Vec<Finding> {
    let check = Check { name: "seal", subject: "" };
    let seal = match PdfSealer::open(settings) {
        Ok(seal) => seal,
        Err(error) => {
            let advice = "fix the table [seal]: the gateway does not start with these settings";
            return vec![check.failure(format!("{error:#}"), advice)];
        }
    };
    // A trial seal calls several services in turn, so it gets more time.
    match timeout(4 * time_limit, seal.trial_seal()).await {
        Ok(Ok(trial)) => {
            let lifetime_finding = trial.lifetime().map(|lifetime| {
                seal_lifetime::check_seal_lifetime(config, lifetime.until(), fairpost::now())
            });
            [check_seal_level(check, &seal, &trial)].into_iter().chain(lifetime_finding).collect()
        }
        Ok(Err(error)) if !error.is_temporary() => {
            vec![check.failure(
                error,
                "this fault is permanent: no delivery certificate is issued until you fix it",
            )]
        }
        Ok(Err(error)) => vec![check.failure(error, SEAL_DELAYED_ADVICE)],
        Err(_) => vec![check.failure("signing a test PDF timed out", SEAL_DELAYED_ADVICE)],
    }
}

/// Reports a trial seal's PAdES level, any gaps in its revocation data, and a certificate that expires soon.
fn check_seal_level(check: Check<'_>, seal: &PdfSealer, trial: &SealedPdf) -> Finding {
    let days_left =
        seal.certificate_expires_at().seconds().saturating_sub(fairpost::now().seconds()) / 86_400;
    let message = format!(
        "a test PDF signature (seal) by {:?} is valid at level {}; its certificate has {days_left} days left",
        seal.signer_name(),
        trial.level
    );
    match trial.level {
        _ if days_left < SEAL_RENEWAL_DAYS => check.finding(
            Severity::Warning,
            message,
            "renew the seal's certificate, which signs PDFs: once it has expired, no delivery certificate is issued",
        ),
        _ if !trial.gaps.is_empty() => check.finding(Severity::Warning, message, &trial.gaps.join("; ")),
        Level::Basic => check.finding(
            Severity::Note,
            message,
            "without `timestamp_url`, readers can't validate a PDF's signature after its certificate has expired",
        ),
        Level::Timestamped => check.finding(
            Severity::Note,
            message,
            "at this level a revocation goes unnoticed, and readers have to ask the CAs, which may not answer after \
             the certificate has expired",
        ),
        _ => check.ok(message),
    }
}

#[cfg(test)]
mod tests {
    use fairpost::pades::testing::TimestampServer;

    use super::*;
    use crate::testing::{Provider, write_seal};

    #[tokio::test]
    async fn trial_seal_reports_its_level() {
        let (folder, tsa) = (tempfile::tempdir().unwrap(), TimestampServer::start().await);
        let table = write_seal(folder.path(), tsa.url()).replace("[seal]", "");
        let table = table.replace("'seal.", &format!("'{}/seal.", folder.path().display()));
        let config = Provider::new().config("[evidence]\nkeep_days = 3653");
        let expect = async |more: &str, severity, words: &str| {
            let settings = toml::from_str(&format!("{table}{more}")).unwrap();
            let findings = check_seal(&config, &settings, Duration::from_secs(60)).await;
            let finding = &findings[0];
            // The service's certificate lasts 3650 days.
            let is_noted = findings.get(1).is_some_and(|lifetime| lifetime.level == Severity::Note);
            assert_eq!(is_noted, severity != Severity::Failure, "{findings:?}");
            assert!(finding.level == severity && format!("{finding:?}").contains(words), "{finding:?}");
        };
        expect("", Severity::Warning, "names no OCSP responder").await;
        expect("level = 'B-T'", Severity::Note, "valid at level B-T").await;
        expect("level = 'B-LT'", Severity::Failure, "permanent").await;
        expect("timestamp_policy = '1.2.3'", Severity::Failure, "another policy").await;
        let chain = std::fs::read_to_string(folder.path().join("seal.crt")).unwrap();
        std::fs::write(folder.path().join("seal.crt"), &chain[..chain.rfind("-----BEGIN").unwrap()]).unwrap();
        expect("level = 'B-T'", Severity::Warning, "the CA CN=Test Provider CA").await;
        tsa.set_down(true);
        expect("", Severity::Failure, "nothing is lost").await;
    }
}
