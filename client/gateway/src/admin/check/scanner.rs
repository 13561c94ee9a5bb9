//! Whether the malware scanner finds a test file, and reports files that exceed its limits.

use std::time::Duration;

use super::{Check, Finding};
use crate::config::Config;
use crate::services::scanner::Scanner;

pub(super) async fn check_scanner(config: &Config, time_limit: Duration) -> Option<Finding> {
    let settings = config.scanner.as_ref()?;
    let check = Check { name: "scanner", subject: &settings.address };
    let scanner = Scanner::new(settings);
    Some(match Box::pin(scanner.find_setup_fault(time_limit)).await {
        Err(error) => check.failure(
            format!("{error:#}"),
            "no mail can be sent: start clamd, and set scanner.address to its LocalSocket, or to HOST:PORT",
        ),
        Ok(Some(fault)) => check.failure(fault.symptom, fault.advice),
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
    #[ignore = "system, ci: needs ClamAV"]
    async fn a_scanner_that_detects_nothing_or_does_not_answer_fails() {
        let (provider, timeout) = (Provider::new(), Duration::from_secs(600));
        assert!(check_scanner(&provider.config(""), timeout).await.is_none());
        for (settings, level, words) in [
            ("AlertExceedsMax yes\nMaxFileSize 9M\nMaxScanSize 9M", Severity::Ok, "it finds"),
            ("AlertExceedsMax yes\nMaxFileSize 2M\nMaxScanSize 9M", Severity::Failure, "answers OK"),
            ("", Severity::Failure, "answers OK"),
            ("AlertExceedsMax yes\nScanMail no", Severity::Failure, "does not find"),
        ] {
            let mut clamd = Clamd::start(settings);
            let config = provider.config(&format!("scanner.address = '{}'", clamd.socket().display()));
            let finding = check_scanner(&config, timeout).await.unwrap();
            assert!(finding.level == level && finding.found.contains(words), "{finding:?}");
            clamd.kill();
            assert_eq!(check_scanner(&config, timeout).await.unwrap().level, Severity::Failure);
        }
    }
}
