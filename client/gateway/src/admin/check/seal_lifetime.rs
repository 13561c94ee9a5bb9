//! Whether today's seals can be validated for as long as the evidence is kept.

use fairpost::Timestamp;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::model::retention::days;

/// Compares a seal's lifetime with the retention period. A shortfall is only a note: the gateway works, and renewing
/// time stamps is an archive's task.
pub(super) fn check_seal_lifetime(config: &Config, valid_until: Timestamp, now: Timestamp) -> Finding {
    let check = Check { name: "seal_lifetime", subject: "" };
    let message = format!("a PDF that is sealed today can be validated until {valid_until}");
    let domain_retention_days = config.domains.values().filter_map(|domain| domain.keep_days);
    // Without a general retention period, nothing is erased.
    let retention_days =
        config.evidence_days().map(|general_days| domain_retention_days.fold(general_days, u32::max));
    let retention_text = match retention_days {
        Some(retention_days) if now.plus(days(retention_days)) <= valid_until => return check.ok(message),
        Some(retention_days) => format!("for {retention_days} days after a mail's deadline"),
        None => "without a limit".to_owned(),
    };
    check.finding(
        Severity::Note,
        format!("{message}, but evidence is kept {retention_text}"),
        "the gateway renews no time stamps: export the evidence, and renew it as in docs/evidence/archive.md",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Provider;

    #[test]
    fn evidence_that_outlasts_the_seal_gets_a_note() {
        let (provider, now) = (Provider::new(), fairpost::now());
        let until = now.plus(days(2000));
        for (settings, level) in [
            ("", Severity::Note),
            ("[evidence]\nkeep_days = 2000", Severity::Ok),
            ("[evidence]\nkeep_days = 2001", Severity::Note),
            ("evidence.keep_days = 90\n[domains.'example.org']\nkeep_days = 2001", Severity::Note),
        ] {
            let finding = check_seal_lifetime(&provider.config(settings), until, now);
            assert!(finding.level == level && finding.found.contains(&until.to_string()), "{finding:?}");
            assert_eq!(finding.advice.contains("archive.md"), level == Severity::Note, "{finding:?}");
        }
    }
}
