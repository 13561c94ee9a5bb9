//! Whether aliases are expanded exactly once, although filtered mail passes through Postfix twice.

use super::Postfix;
use super::filters::is_foreign;
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

const OPTION: &str = "no_address_mappings";

pub(super) fn look(postfix: &Postfix, config: &Config) -> Vec<Finding> {
    let Some(submission) = &config.submission else { return Vec::new() };
    let filters = [
        (Some(submission.listen), config.relay.address),
        (submission.inbound_listen, config.relay.inbound_address),
    ];
    let mut checks = Vec::new();
    for (filter, reinjection) in filters {
        if let (Some(filter), Some(after)) = (filter, postfix.way_back(reinjection)) {
            checks.extend(postfix.filtered_by(filter).map(|before| around_filter(postfix, before, after)));
        }
    }
    checks
}

fn around_filter(postfix: &Postfix, before: &str, after: &str) -> Finding {
    let check = Check { name: "Postfix", subject: "receive_override_options" };
    match [before, after].map(|service| postfix.overrides(service, OPTION)) {
        [true, false] => check.ok(format!("mail to {before} has its aliases expanded once, at {after}")),
        [false, true] => {
            check.ok(format!("mail to {before} has its aliases expanded once, before the gateway"))
        }
        [false, false] => {
            let found =
                format!("both {before} and {after} expand aliases and add BCCs, so some mail arrives twice");
            check.is(
                Severity::Warning,
                found,
                &format!("give {before} `-o receive_override_options={OPTION}`"),
            )
        }
        [true, true] if is_foreign(postfix.value(after, "content_filter")) => {
            check.ok(format!("{before} and {after} leave aliases to the port behind your own filter"))
        }
        [true, true] => {
            let found = format!("neither {before} nor {after} expands aliases");
            check.is(Severity::Warning, found, &format!("remove {OPTION} from the options of {after}"))
        }
    }
}
