//! Generates the test mail server's configuration: a basic Postfix and Dovecot set-up, plus the gateway's shipped
//! files.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use super::{ALIAS, ALIAS_TARGET, PASSWORD, Ports};

/// Reads a file from `ops/postfix`.
pub(super) fn read_shipped(name: &str) -> anyhow::Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ops/postfix").join(name);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// Reads a file from `ops/postfix`, and substitutes the test server's ports and paths.
pub(super) fn shipped_config(name: &str, folder: &Path, ports: &Ports) -> anyhow::Result<String> {
    let mut text = read_shipped(name)?;
    let senders = folder.join("senders.regexp").display().to_string();
    for (from, to) in [
        ("\n10587 ", format!("\n{} ", ports.customer_submission)),
        ("127.0.0.1]:10025", format!("127.0.0.1]:{}", ports.gateway_submission.port())),
        ("127.0.0.1]:10027", format!("127.0.0.1]:{}", ports.gateway_inbound.port())),
        ("127.0.0.1:10026", ports.outbound_relay.to_string()),
        ("127.0.0.1:10028", ports.reinjection.to_string()),
        ("inet:127.0.0.1:8891", format!("inet:{}", ports.dkim)),
        // No mail leaves, unless a test names the server.
        ("=fairpost-out", "=DUNNO".to_owned()),
        ("/etc/postfix/fairpost-senders.regexp", senders),
    ] {
        text = text.replace(from, &to);
    }
    Ok(text)
}

pub(super) fn main_cf(folder: &Path, ports: &Ports) -> anyhow::Result<String> {
    let path = folder.display();
    let base_config = format!(
        "compatibility_level = 3.6
command_directory = /usr/sbin
daemon_directory = /usr/lib/postfix/sbin
queue_directory = {path}/queue
data_directory = {path}/data
maillog_file = {path}/postfix.log
maillog_file_prefixes = {path}
myhostname = mx.example.org
myorigin = example.org
mydestination =
mynetworks = 127.0.0.0/8
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
alias_maps =
alias_database =
smtp_dns_support_level = disabled
smtpd_peername_lookup = no
virtual_mailbox_domains = example.org, example.com, example.net
virtual_mailbox_maps = static:anybody
virtual_transport = lmtp:inet:{}
default_transport = error:5.1.2 nothing leaves this test
smtpd_tls_chain_files = {path}/tls.pem
queue_run_delay = 1s
service_throttle_time = 1s
minimal_backoff_time = 1s
maximal_backoff_time = 1s
",
        ports.mailboxes
    );
    let aliases = "\nvirtual_alias_maps = ";
    let with_forward = format!("{aliases}inline:{{ {{ {ALIAS} = {ALIAS}, {ALIAS_TARGET} }} }}, ");
    Ok(base_config + &shipped_config("main.cf", folder, ports)?.replace(aliases, &with_forward))
}

pub(super) fn master_cf(folder: &Path, ports: &Ports) -> anyhow::Result<String> {
    // The options for port 25 ship as a comment.
    let inbound = shipped_config("master-inbound.cf", folder, ports)?;
    let options: Vec<&str> = inbound.lines().filter_map(|line| line.strip_prefix("#   -o ")).collect();
    let base_config = format!(
        "{} inet n - n - - smtpd -o {}
cleanup unix n - n - 0 cleanup
# If a retry finds its queue file still locked, only this timer finds the mail again, after a minute.
qmgr unix n - n 5 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
flush unix n - n 1000? 0 flush
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
relay unix - - n - - smtp
showq unix n - n - - showq
error unix - - n - - error
retry unix - - n - - error
discard unix - - n - - discard
lmtp unix - - n - - lmtp
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
",
        ports.public_smtp,
        options.join(" -o ")
    );
    Ok(base_config + &shipped_config("master.cf", folder, ports)? + &inbound)
}

pub(super) fn dovecot_conf(folder: &Path, ports: &Ports) -> String {
    let path = folder.display();
    format!(
        "base_dir = {path}/dovecot
state_dir = {path}/dovecot
log_path = {path}/dovecot.log
protocols = lmtp
ssl = no
disable_plaintext_auth = no
auth_mechanisms = plain login
mail_location = maildir:{path}/mail/%d/%n
mail_uid = mail
mail_gid = mail
first_valid_uid = 1
mail_plugins = quota
passdb {{
  driver = static
  args = password={PASSWORD}
}}
userdb {{
  driver = passwd-file
  args = {path}/users
  default_fields = uid=mail gid=mail home={path}/mail/%d/%n
}}
userdb {{
  driver = static
  args = uid=mail gid=mail home={path}/mail/%d/%n allow_all_users=yes
}}
plugin {{
  quota = maildir:Mailbox
}}
service lmtp {{
  inet_listener lmtp {{
    address = 127.0.0.1
    port = {}
  }}
}}
service auth {{
  unix_listener {path}/queue/private/auth {{
    mode = 0660
    user = postfix
    group = postfix
  }}
}}
",
        ports.mailboxes.port()
    )
}
