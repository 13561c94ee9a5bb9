//! The output format: a table for people, or JSON for programs (stable and versioned).

use clap::Args;
use fairpost::SealedMail;
use fairpost_common::output::{self, Format};
use fairpost_proto::ids::Verdict;
use serde::Serialize;

/// The version of all JSON forms here.
pub(crate) const JSON_VERSION: u32 = 1;

/// The output format.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct OutputFormat {
    /// The output format. The JSON form is stable and versioned.
    #[arg(short = 'o', long = "format", value_enum, default_value_t)]
    format: Format,
}

impl OutputFormat {
    /// Prints `value` as JSON, or as formatted by `table`.
    pub(crate) fn print<T: Serialize>(
        self,
        value: &T,
        table: impl FnOnce(&T) -> String,
    ) -> anyhow::Result<()> {
        Ok(self.format.print(value, table)?)
    }

    /// Prints one of several values: in JSON each is one line.
    pub(crate) fn print_line<T: Serialize>(
        self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> anyhow::Result<()> {
        print(&match self.format {
            Format::Table => text(value),
            Format::Json => serde_json::to_string(value)? + "\n",
        })
    }
}

/// Writes to standard output. A broken pipe, as with `head`, is not an error.
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    Ok(output::print(text)?)
}

/// What a sealed mail says about itself.
#[derive(Debug, Serialize)]
pub(crate) struct MailSummary {
    version: u32,
    exchange: String,
    cluster: String,
    from: String,
    to: String,
    protocol: String,
    created: String,
    expires: String,
    size: u64,
    /// Whether an anchor of the cluster certifies the sender; none if that was not checked.
    pub(crate) sender_vouched_for: Option<bool>,
    /// Why the sender was not checked.
    #[serde(skip)]
    pub(crate) not_checked: String,
    /// Whether the reader can open the mail by signing the receipt; `None` if no identity was given, or it is too late.
    pub(crate) opens_for_you: Option<bool>,
    /// Why it is too late to sign: the mail then opens only if it was accepted earlier.
    #[serde(skip)]
    pub(crate) too_late: Option<String>,
}

impl MailSummary {
    /// The summary before any check: neither the sender's certificate (`sender_vouched_for`) nor the recipient's key.
    pub(crate) fn of(mail: &SealedMail) -> Self {
        let terms = mail.terms();
        Self {
            version: JSON_VERSION,
            exchange: mail.exchange().to_string(),
            cluster: terms.cluster.to_string(),
            from: terms.sender.address.to_string(),
            to: terms.recipient.address.to_string(),
            protocol: terms.protocol.to_string(),
            created: terms.created.to_string(),
            expires: terms.expires.to_string(),
            size: mail.size(),
            sender_vouched_for: None,
            not_checked: "give --cluster to check it".to_owned(),
            opens_for_you: None,
            too_late: None,
        }
    }

    pub(crate) fn table(&self) -> String {
        let readers = match self.protocol.as_str() {
            "CMP1" => "whoever has this mail, once it is released",
            _ => "the recipient and the sender, once it is released; never the cluster",
        };
        let sender = match self.sender_vouched_for {
            Some(true) => "certified by a CA that the cluster trusts".to_owned(),
            Some(false) => "NOT certified by a trusted CA: do not rely on the name".to_owned(),
            None => format!("not checked: {}", self.not_checked),
        };
        let mut rows = vec![
            ("From", self.from.clone()),
            ("", sender),
            ("To", self.to.clone()),
            ("Sealed", self.created.clone()),
            ("Accept before", self.expires.clone()),
            ("Protocol", self.protocol.clone()),
            ("Can be read by", readers.to_owned()),
            ("Size", format!("{} bytes, sealed", self.size)),
            ("Exchange", self.exchange.clone()),
            ("Cluster", self.cluster.clone()),
        ];
        let can_open_text = match (self.opens_for_you, &self.too_late) {
            (Some(true), _) => Some("yes, once you have signed the receipt".to_owned()),
            (Some(false), _) => Some("NO: do not sign anything".to_owned()),
            (None, Some(reason)) => Some(format!("only if you have accepted it already: {reason}")),
            (None, None) => None,
        };
        rows.extend(can_open_text.map(|text| ("Opens for you", text)));
        table(&rows)
    }
}

/// Formats rows as two aligned columns.
pub(crate) fn table(rows: &[(&str, String)]) -> String {
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    rows.iter().map(|(name, value)| format!("{name:width$}  {value}\n")).collect()
}

/// The names, sorted and separated by commas.
pub(crate) fn join_sorted(names: &[String]) -> String {
    let mut sorted = names.to_vec();
    sorted.sort();
    sorted.join(", ")
}

/// A verdict as a machine-readable word; `None` is "undecided".
pub(crate) fn verdict_name(verdict: Option<Verdict>) -> String {
    verdict.map_or_else(|| "undecided".to_owned(), |verdict| verdict.to_string().to_lowercase())
}

/// What a verdict means.
pub(crate) const fn verdict_meaning(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Released => {
            "the recipient accepted in time: it can open the mail, and the sender can prove it"
        }
        Verdict::Withdrawn => {
            "it was withdrawn by the sender or the sender's provider: the cluster will not release its key"
        }
        Verdict::Refused => "the recipient declined: the cluster will not release its key",
        Verdict::Expired => "no acceptance was recorded in time: the cluster will not release its key",
    }
}
