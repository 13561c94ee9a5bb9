//! The SMTP client from which an incoming mail came, in the attributes of Postfix's XFORWARD.
//!
//! The gateway returns such a mail from an address that Postfix and its filters trust. Without these attributes, they
//! would complete a stranger's header, and sign it, like that of a local user.

use std::collections::BTreeMap;

/// The attributes on which trust depends, and the others. Each group fits into one command of 512 bytes.
const ATTRIBUTE_GROUPS: [&[&str]; 2] = [&["NAME", "ADDR", "PORT", "SOURCE"], &["PROTO", "HELO", "IDENT"]];
/// Postfix refuses a command with a longer value.
const MAX_VALUE_BYTES: usize = 255;
/// The dummy address of RFC 7600. A filter may take a mail without any address for a local one.
const UNKNOWN_ADDRESS: &str = "192.0.0.8";

/// The default is an unknown, remote client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OriginalClient {
    /// The values are in xtext, as Postfix wrote them.
    attributes: BTreeMap<&'static str, String>,
}

impl Default for OriginalClient {
    fn default() -> Self {
        Self { attributes: [("ADDR", UNKNOWN_ADDRESS.to_owned()), ("SOURCE", "REMOTE".to_owned())].into() }
    }
}

impl OriginalClient {
    /// Adds the attributes of an XFORWARD command, except those that can't be passed on.
    pub(crate) fn read_command(&mut self, line: &str) {
        for (name, value) in line.split_ascii_whitespace().filter_map(|word| word.split_once('=')) {
            let known_name = ATTRIBUTE_GROUPS
                .into_iter()
                .flatten()
                .find(|known_name| known_name.eq_ignore_ascii_case(name));
            if let Some(name) = known_name
                && (1..=MAX_VALUE_BYTES).contains(&value.len())
                && value.bytes().all(|byte| byte.is_ascii_graphic())
            {
                self.attributes.insert(name, value.to_owned());
            }
        }
    }

    /// Postfix's queue ID of the mail.
    pub(crate) fn queue_id(&self) -> &str {
        self.attributes.get("IDENT").map_or("", String::as_str)
    }

    /// The command with the client's address, and the one with what the client has said about itself, if anything.
    pub(super) fn commands(&self) -> [Option<String>; 2] {
        ATTRIBUTE_GROUPS.map(|names| {
            let attributes =
                names.iter().filter_map(|name| Some(format!(" {name}={}", self.attributes.get(name)?)));
            let attributes: String = attributes.collect();
            (!attributes.is_empty()).then(|| format!("XFORWARD{attributes}\r\n"))
        })
    }
}
