//! The tables `[provider]` and `[domains."DOMAIN"]`: branding, and defaults for mails.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::{DelayAfterSubmission, WaivedAuthFactor};

/// What the provider sets for all customers, or for one customer domain. A domain inherits what it does not set.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct BrandingAndMailDefaults {
    /// The name on mails, pages and certificates.
    pub name: Option<String>,
    /// A PNG or JPEG file.
    pub logo: Option<PathBuf>,
    /// The accent colour, for the top border and the buttons, as `#0b57c2`.
    pub color: Option<String>,
    /// Where recipients get help: a mail address, a URL or a phone number.
    pub help: Option<String>,
    pub privacy_url: Option<String>,
    /// The legal notice, or the terms.
    pub legal_url: Option<String>,
    /// An IANA time zone, as `Europe/Rome`.
    pub time_zone: Option<String>,
    /// How many days recipients have to accept.
    pub days: Option<u32>,
    /// When reminders go out, counted from submission.
    pub reminders: Option<Vec<DelayAfterSubmission>>,
    /// The second factor of mails that name none: `passphrase`, `sms`, `oidc:NAME` or `none`.
    pub factor: Option<String>,
    /// The confirming provider of mails that name none: a name in `[confirmers]`, or `none`.
    pub confirmer: Option<String>,
    /// What to give up if a mail has a second factor and its recipient has a card: `card` or `factor`.
    pub waive: Option<WaivedAuthFactor>,
    /// Whether senders get notifications by mail.
    pub notify: Option<bool>,
    /// The limit on the total size of a customer domain's stored mails of 1 MB or more.
    pub quota_bytes: Option<u64>,
    /// How many mails a customer domain may submit a day (UTC).
    pub mails_per_day: Option<u32>,
    /// The same for mails whose second factor is a code by SMS.
    pub sms_mails_per_day: Option<u32>,
    /// Obsolete. It still exempts from `evidence.opening_days`, so that an upgrade deletes no letter sooner.
    #[serde(skip_serializing)]
    pub keep_content: bool,
    /// For how many days after their deadline mails keep their content. For a customer domain only.
    pub keep_days: Option<u32>,
    /// Who may send; by default everybody. For a customer domain only.
    pub senders: Option<super::AddressSet>,
}
