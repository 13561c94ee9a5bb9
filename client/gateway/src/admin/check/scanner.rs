//! Whether the malware scanner finds a test file, and says when it has not looked.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::timeout;

use super::{Check, Finding};
use crate::config::Config;
use crate::services::scanner::Scanner;

const SILENT: &str = "it does not answer";

pub(super) async fn look(config: &Config, patience: Duration) -> Option<Finding> {
    let settings = config.scanner.as_ref()?;
    let (check, scanner) = (Check { name: "scanner", subject: &settings.address }, Scanner::new(settings));
    let problem = async {
        if !timeout(patience, scanner.finds_test_file(0)).await.context(SILENT)?? {
            let advice = "load its signatures with freshclam, and set `ScanMail yes` in clamd.conf";
            return Ok(Some(("it does not find the EICAR test file in an attachment", advice)));
        }
        let skips = async { Ok(!scanner.reports_its_limits().await? || scanner.truncates_archives().await?) };
        let skips: anyhow::Result<_> =
            timeout(Duration::from_secs(settings.timeout_seconds), skips).await.context(SILENT)?;
        anyhow::Ok(skips?.then_some((
            "it answers OK for what exceeds its limits, such as a large file in an archive",
            "in clamd.conf, set `AlertExceedsMax yes` and the same MaxFileSize as MaxScanSize, and restart clamd",
        )))
    };
    Some(match Box::pin(problem).await {
        Err(error) => check.fails(
            format!("{error:#}"),
            "no mail can be sent: start clamd, and set scanner.address to its LocalSocket, or to HOST:PORT",
        ),
        Ok(Some((found, advice))) => check.fails(found, advice),
        Ok(None) => check.ok(
            "it finds the EICAR test file, and reports exceeded limits; the age of its signatures was not checked",
        ),
    })
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::clamd::Clamd;

    use super::*;
    use crate::admin::check::Severity;
    use crate::testing::Provider;

    #[tokio::test]
    #[ignore = "needs ClamAV"]
    async fn a_blind_or_silent_scanner_fails() {
        let (provider, patience) = (Provider::new(), Duration::from_secs(600));
        assert!(look(&provider.config(""), patience).await.is_none());
        for (settings, level, words) in [
            ("AlertExceedsMax yes\nMaxFileSize 9M\nMaxScanSize 9M", Severity::Ok, "it finds"),
            ("AlertExceedsMax yes\nMaxFileSize 2M\nMaxScanSize 9M", Severity::Failure, "answers OK"),
            ("", Severity::Failure, "answers OK"),
            ("AlertExceedsMax yes\nScanMail no", Severity::Failure, "does not find"),
        ] {
            let mut clamd = Clamd::start(settings);
            let config = provider.config(&format!("scanner.address = '{}'", clamd.socket().display()));
            let finding = look(&config, patience).await.unwrap();
            assert!(finding.level == level && finding.found.contains(words), "{finding:?}");
            clamd.kill();
            assert_eq!(look(&config, patience).await.unwrap().level, Severity::Failure);
        }
    }
}
