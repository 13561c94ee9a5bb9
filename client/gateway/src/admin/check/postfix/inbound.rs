//! Whether incoming mail keeps its client's address on its way through the gateway, and so gains no local trust.

use super::Postfix;
use crate::admin::check::{Check, Finding};
use crate::config::Config;

pub(super) fn check_original_client(postfix: &Postfix, config: &Config) -> Option<Finding> {
    let port =
        postfix.reinjection_service(config.relay.inbound_address).filter(|_| config.has_unsigned_relay())?;
    let mut missing_options = Vec::new();
    if !postfix.value(port, "local_header_rewrite_clients").is_empty() {
        missing_options.push(format!("{port}/local_header_rewrite_clients="));
    }
    // Whether the list has this gateway shows in the port's reply to EHLO, which `envelope` reads.
    if postfix.value(port, "smtpd_authorized_xforward_hosts").is_empty() {
        missing_options.push(format!("'{port}/smtpd_authorized_xforward_hosts=$mynetworks'"));
    }
    let gateway = config.submission.as_ref().and_then(|submission| submission.inbound_listen);
    for public_port in gateway.into_iter().flat_map(|gateway| postfix.services_filtered_by(gateway)) {
        let transport = postfix.filter_transport(public_port);
        if !postfix.value(&transport, "lmtp_send_xforward_command").eq_ignore_ascii_case("yes") {
            missing_options.push(format!("{transport}/lmtp_send_xforward_command=yes"));
        }
    }
    missing_options.dedup();
    let check = Check { name: "Postfix", subject: "XFORWARD" };
    Some(if missing_options.is_empty() {
        check.ok(format!("incoming mail keeps its client's address at {port}"))
    } else {
        check.failure(
            format!("incoming mail loses its client's address at {port}, so Postfix or a filter may take it for local"),
            &format!("run `postconf -P {} && postfix reload`", missing_options.join(" ")),
        )
    })
}
