//! Whether today's seals can be validated for as long as the evidence is kept.

use fairpost::Timestamp;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::model::retention::days;

/// Never more than a note: the gateway works, and the renewal is an archive's task.
pub(super) fn look(config: &Config, until: Timestamp, now: Timestamp) -> Finding {
    let check = Check { name: "seal_lifetime", subject: "" };
    let found = format!("a PDF that is sealed today can be validated until {until}");
    let of_domains = config.domains.values().filter_map(|domain| domain.keep_days);
    // Without a period, nothing is erased.
    let kept = config.evidence_days().map(|general| of_domains.fold(general, u32::max));
    let longer = match kept {
        Some(kept) if now.plus(days(kept)) <= until => return check.ok(found),
        Some(kept) => format!("for {kept} days after a mail's deadline"),
        None => "without a limit".to_owned(),
    };
    check.is(
        Severity::Note,
        format!("{found}, but evidence is kept {longer}"),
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
            ("", Severity::Ok),
            ("[evidence]\nkeep_days = 2000", Severity::Ok),
            ("[evidence]\nkeep_days = 2001", Severity::Note),
            ("keep_days = 2001", Severity::Note),
            ("[domains.'example.org']\nkeep_days = 2001", Severity::Note),
        ] {
            let finding = look(&provider.config(settings), until, now);
            assert!(finding.level == level && finding.found.contains(&until.to_string()), "{finding:?}");
            assert_eq!(finding.advice.contains("archive.md"), level == Severity::Note, "{finding:?}");
        }
    }
}
