//! Whether gateways that connect from other addresses than loopback may relay, and have their mail signed.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;

use super::{Postfix, networks, split_list};
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

pub(in crate::admin::check) fn check_remote_gateways(
    postfix: &Postfix,
    config: &Config,
    opendkim_config: &Path,
) -> Vec<Finding> {
    let Some(submission) = &config.submission else { return Vec::new() };
    let filter_routes = [
        (Some(submission.listen), config.relay.address, true),
        (submission.inbound_listen, config.relay.inbound_address, false),
    ];
    let mut findings = Vec::new();
    for (filter, relay, is_signed) in filter_routes {
        let (Some(filter), Some(service)) = (filter, postfix.reinjection_service(relay)) else { continue };
        for host in gateway_hosts(postfix, filter, relay) {
            let Ok(client) = host.parse() else {
                let advice =
                    "make sure that the gateway's address is in mynetworks and in OpenDKIM's InternalHosts";
                let message = format!(
                    "the gateway {host} is given by host name, so its address was not checked for {service}"
                );
                findings.push(Check { name: "Postfix", subject: "mynetworks" }.finding(
                    Severity::Note,
                    message,
                    advice,
                ));
                continue;
            };
            findings.push(check_mynetworks(postfix, service, client));
            if is_signed && !postfix.milters(service).is_empty() {
                findings.push(check_internal_hosts(
                    opendkim_config,
                    postfix.value(service, "milter_macro_daemon_name"),
                    client,
                ));
            }
        }
    }
    findings
}

/// The gateways that the content filters name, each by the address from which it connects to `relay`.
fn gateway_hosts(postfix: &Postfix, filter: SocketAddr, relay: SocketAddr) -> BTreeSet<String> {
    let filters = postfix
        .services_filtered_by(filter)
        .filter_map(|service| postfix.value(service, "content_filter").split_once(':'));
    let hosts =
        filters.flat_map(|(_, next_hops)| split_list(next_hops)).filter_map(|hop| hop.rsplit_once(':'));
    let hosts = hosts.map(|(host, _)| {
        host.trim_start_matches("inet:").trim_matches(['[', ']']).trim_start_matches("ipv6:")
    });
    let clients = hosts.filter(|host| *host != "localhost").filter_map(|host| {
        let Ok(address) = host.parse::<IpAddr>() else { return Some(host.to_owned()) };
        // A gateway on this machine connects from an address that routing chooses, not from the one it listens at.
        let is_local = UdpSocket::bind((address, 0)).is_ok();
        let client = if is_local { relay.ip() } else { address };
        (!client.is_loopback() && !client.is_unspecified()).then(|| client.to_string())
    });
    clients.collect()
}

fn check_mynetworks(postfix: &Postfix, service: &str, client: IpAddr) -> Finding {
    let check = Check { name: "Postfix", subject: "mynetworks" };
    let host = service.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
    if host == "localhost" || host.parse::<IpAddr>().is_ok_and(|host| host.is_loopback()) {
        let advice = "make this service listen on an address that only the gateways can reach, and set that \
            address in their `[relay]`";
        let message = format!("{service} listens on loopback, so the gateway at {client} cannot reach it");
        return check.finding(Severity::Warning, message, advice);
    }
    if postfix.value(service, "smtpd_sasl_path") == "fairpost" {
        return check
            .ok(format!("{service} has a login, so the gateway at {client} need not be in mynetworks"));
    }
    let advice = format!("add {client} to `-o mynetworks=` of {service}");
    match networks::contains(&split_list(postfix.value(service, "mynetworks")), client) {
        Some(true) => check.ok(format!("mynetworks of {service} includes the gateway at {client}")),
        Some(false) => check.finding(
            Severity::Warning,
            format!("mynetworks of {service} lacks the gateway at {client}"),
            &advice,
        ),
        None => {
            let message = format!(
                "mynetworks of {service} has tables, names or exclusions, and was not checked for {client}"
            );
            check.finding(
                Severity::Note,
                message,
                "run this command on that gateway's machine, where it can test Postfix directly",
            )
        }
    }
}

/// OpenDKIM signs for clients in `InternalHosts`, and for SMTP servers whose name is in `MTA`.
fn check_internal_hosts(opendkim_config: &Path, daemon_name: &str, client: IpAddr) -> Finding {
    let check = Check { name: "OpenDKIM", subject: "InternalHosts" };
    let is_signed = std::fs::read_to_string(opendkim_config).ok().and_then(|text| {
        let names =
            read_opendkim_data_set(opendkim_setting(&text, "MTA").unwrap_or_default()).unwrap_or_default();
        if split_list(&names).iter().any(|name| name.eq_ignore_ascii_case(daemon_name)) {
            return Some(true);
        }
        networks::contains(
            &split_list(&read_opendkim_data_set(
                opendkim_setting(&text, "InternalHosts").unwrap_or("127.0.0.1"),
            )?),
            client,
        )
    });
    let file = opendkim_config.display();
    match is_signed {
        Some(true) => {
            check.ok(format!("according to {file}, OpenDKIM signs mail from the gateway at {client}"))
        }
        Some(false) => {
            let advice = format!("add {client} to InternalHosts in {file}, and restart OpenDKIM");
            check.finding(
                Severity::Warning,
                format!("mail from the gateway at {client} leaves unsigned"),
                &advice,
            )
        }
        None => {
            let advice = format!(
                "make sure that InternalHosts includes {client}, or that gateway's mail leaves unsigned"
            );
            check.finding(
                Severity::Note,
                format!("InternalHosts could not be determined from {file}"),
                &advice,
            )
        }
    }
}

/// The value of a setting in `opendkim.conf`, where the last line counts.
fn opendkim_setting<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let settings = lines_without_comments(text).filter_map(|line| line.split_once(char::is_whitespace));
    settings.filter(|(key, _)| key.eq_ignore_ascii_case(name)).last().map(|(_, value)| value.trim())
}

/// The entries of an OpenDKIM data set: a list, or a text file. `None` if the file cannot be read.
fn read_opendkim_data_set(value: &str) -> Option<String> {
    let name = ["file:", "refile:", "csl:"].iter().find_map(|kind| value.strip_prefix(kind)).unwrap_or(value);
    if !name.starts_with('/') {
        return Some(name.to_owned());
    }
    Some(lines_without_comments(&std::fs::read_to_string(name).ok()?).collect::<Vec<_>>().join(" "))
}

fn lines_without_comments(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(|line| line.split('#').next().unwrap_or_default().trim())
}
