//! A mail's options: what its sender asks for, in header fields or by the API, and what the configuration adds.

use std::collections::BTreeMap;

use fairpost::{Address, Span, seal};
use fairpost_common::text::sanitized_line;
use unicode_normalization::UnicodeNormalization as _;

use super::SubmissionRejection;
use super::deadline::Deadline;
use super::mail_header::MailHeader;
use crate::config::Config;
use crate::model::{
    DelayAfterSubmission, MAX_REMINDERS, MailOptions, SecondFactor, WaivedAuthFactor, is_same, spelling,
};

const MIN_PASSPHRASE_CHARS: usize = 6;
const MAX_VALUE_CHARS: usize = 200;
const MAX_NAME_CHARS: usize = 80;
const MAX_COPIES: usize = 10;
const MAX_CLAIMS: usize = 10;
const MAX_METADATA_KEYS: usize = 50;
const MAX_METADATA_KEY_CHARS: usize = 40;
const MAX_METADATA_VALUE_CHARS: usize = 500;
pub(crate) const MISSING_NUMBER_MESSAGE: &str =
    "this mail needs the recipient's mobile number with its country code, such as +41 79 123 45 67";

/// The options that a sender requests. Those that are not set come from the mail's header, or else from the
/// configuration.
#[derive(Debug, Default)]
pub(crate) struct RequestedOptions {
    /// Whether the gateway has put a missing Date or Message-ID in front of the mail.
    pub has_added_fields: bool,
    /// How many days the recipient has to accept.
    pub days: Option<u32>,
    /// In place of `days`: the last day on which the recipient can accept, as it was typed.
    pub last_day: Option<String>,
    /// When reminders go out.
    pub reminders: Option<Vec<DelayAfterSubmission>>,
    /// The second factor. If the passphrase is empty, the gateway generates one.
    pub factor: Option<SecondFactor>,
    /// The name of the confirming provider, or `none`.
    pub confirmer: Option<String>,
    /// Which to give up if the mail has a second factor and its recipient has a card.
    pub waive: Option<WaivedAuthFactor>,
    /// Whether the sender gets notifications by mail.
    pub notify: Option<bool>,
    /// The row of a mailing that the mail is made of. It is stored only while that row waits to be sent.
    pub mailing: Option<crate::model::MailingPlace>,
    /// Lists of addresses that get a copy of the outcome.
    pub copy_to: Vec<String>,
    /// The sender's own reference.
    pub reference: Option<String>,
    /// The sender's own keys and values.
    pub metadata: BTreeMap<String, String>,
    /// The id of the API key that submits the mail.
    pub api_key: Option<String>,
    /// The recipient's name for the sender's records; by default the one in the mail's header.
    pub recipient_name: Option<String>,
    /// The language of the notifications; by default the mail's.
    pub sender_language: Option<String>,
}

/// An option's names in a mail's header and in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MailOptionName {
    /// The header field.
    pub header: &'static str,
    /// The API's field.
    pub field: &'static str,
}

const DAYS: MailOptionName = MailOptionName { header: "Fairpost-Days", field: "days" };
pub(super) const LAST_DAY: MailOptionName = MailOptionName { header: "Fairpost-Last-Day", field: "last_day" };
const REMINDERS: MailOptionName = MailOptionName { header: "Fairpost-Reminders", field: "reminders" };
const PASSPHRASE: MailOptionName =
    MailOptionName { header: "Fairpost-Passphrase", field: "factor.passphrase" };
pub(super) const SMS: MailOptionName = MailOptionName { header: "Fairpost-SMS", field: "factor.sms" };
const OIDC: MailOptionName = MailOptionName { header: "Fairpost-OIDC", field: "factor.oidc" };
pub(super) const WAIVE: MailOptionName = MailOptionName { header: "Fairpost-Waive", field: "waive" };
pub(super) const CONFIRMER: MailOptionName =
    MailOptionName { header: "Fairpost-Confirmer", field: "confirmer" };
const NOTIFY: MailOptionName = MailOptionName { header: "Fairpost-Notify", field: "notify" };
const REFERENCE: MailOptionName = MailOptionName { header: "Fairpost-Reference", field: "reference" };
const COPY: MailOptionName = MailOptionName { header: "Fairpost-Copy", field: "copy_to" };
const METADATA: MailOptionName = MailOptionName { header: "metadata", field: "metadata" };
const HEADER_OPTIONS: [MailOptionName; 11] =
    [DAYS, LAST_DAY, REMINDERS, PASSPHRASE, SMS, OIDC, WAIVE, NOTIFY, REFERENCE, CONFIRMER, COPY];

impl MailOptionName {
    /// A rejection because of this option. `problem` reaches the sender and Postfix's log, so it must quote no secret.
    pub(super) fn rejection(self, problem: impl Into<String>) -> SubmissionRejection {
        SubmissionRejection::Option { name: self, problem: problem.into() }
    }
}

/// A mail's options as resolved before its recipient's card is known.
pub(super) struct ResolvedMailOptions {
    pub(super) deadline: Deadline,
    pub(super) waive: Option<WaivedAuthFactor>,
    pub(super) options: MailOptions,
    /// Why the second factor that the sender's domain requires is unavailable. It rejects the mail unless the factor is
    /// waived.
    pub(super) missing_factor_rejection: Option<SubmissionRejection>,
}

impl RequestedOptions {
    /// Adds the options in the mail's header. A misspelt field is refused: it may have been meant to protect the mail.
    pub(super) fn with_header(mut self, header: &MailHeader) -> Result<Self, SubmissionRejection> {
        let (mut seen_options, mut has_factor) = (Vec::new(), false);
        for (field, value) in header.options() {
            let Some(name) = HEADER_OPTIONS.into_iter().find(|name| name.header.eq_ignore_ascii_case(field))
            else {
                return Err(SubmissionRejection::UnknownOption {
                    known: HEADER_OPTIONS.map(|name| name.header).join(", "),
                });
            };
            let is_factor = [PASSPHRASE, SMS, OIDC].contains(&name);
            if seen_options.contains(&name) || (is_factor && has_factor) {
                return Err(name.rejection(if is_factor {
                    "a mail can have only one second factor"
                } else {
                    "the option is given twice"
                }));
            }
            seen_options.push(name);
            has_factor |= is_factor;
            self.add_header_option(name, value.trim()).map_err(|problem| name.rejection(problem))?;
        }
        Ok(self)
    }

    /// Adds the phone number from the subject's SMS tag. Fails if the mail has another second factor.
    pub(super) fn add_sms_number(
        &mut self,
        number: String,
        domain_factor: Option<&str>,
    ) -> Result<(), SubmissionRejection> {
        let is_compatible = match &self.factor {
            Some(SecondFactor::Sms { number: requested_number }) => {
                spelling::phone_number(requested_number) == spelling::phone_number(&number)
            }
            Some(_) => false,
            None => matches!(domain_factor, None | Some("none" | "sms")),
        };
        if !is_compatible {
            return Err(
                SMS.rejection("the subject asks for a code by SMS, but the mail has another second factor")
            );
        }
        self.factor.get_or_insert(SecondFactor::Sms { number });
        Ok(())
    }

    fn add_header_option(&mut self, name: MailOptionName, value: &str) -> Result<(), String> {
        let keyword = value.to_ascii_lowercase();
        match (name, keyword.as_str()) {
            (DAYS, _) => {
                _ = self.days.get_or_insert(
                    value.parse().map_err(|_| "the value must be a number of days, such as 14")?,
                )
            }
            (LAST_DAY, _) => _ = self.last_day.get_or_insert_with(|| value.to_owned()),
            (REMINDERS, "none") => _ = self.reminders.get_or_insert_default(),
            (REMINDERS, _) => {
                _ = self.reminders.get_or_insert(value.split(',').map(str::parse).collect::<Result<_, _>>()?)
            }
            (PASSPHRASE, _) => {
                _ = self.factor.get_or_insert_with(|| SecondFactor::requested_passphrase(value))
            }
            (SMS, _) => _ = self.factor.get_or_insert(SecondFactor::Sms { number: value.to_owned() }),
            (OIDC, _) => {
                let mut parts = value.split(';').map(str::trim).filter(|part| !part.is_empty());
                let provider = parts.next().unwrap_or_default().to_owned();
                let claim = |part: &str| {
                    part.split_once('=')
                        .map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()))
                };
                let claims = parts
                    .map(claim)
                    .collect::<Option<_>>()
                    .ok_or("write the value as NAME; claim=value; claim=value")?;
                self.factor.get_or_insert(SecondFactor::Oidc { provider, claims });
            }
            (CONFIRMER, _) => _ = self.confirmer.get_or_insert_with(|| value.to_owned()),
            (COPY, _) => self.copy_to.push(value.to_owned()),
            (WAIVE, "card") => _ = self.waive.get_or_insert(WaivedAuthFactor::Card),
            (WAIVE, "factor") => _ = self.waive.get_or_insert(WaivedAuthFactor::Factor),
            (WAIVE, _) => {
                return Err(
                    "the value must be card (ignore the recipient's key) or factor (drop the second factor)"
                        .to_owned(),
                );
            }
            (NOTIFY, "yes" | "no") => _ = self.notify.get_or_insert(keyword == "yes"),
            (NOTIFY, _) => return Err("the value must be yes or no".to_owned()),
            _ => _ = self.reference.get_or_insert_with(|| value.to_owned()),
        }
        Ok(())
    }

    /// Validates the options, and fills in the defaults of the sender's domain.
    ///
    /// A default reminder that is not due before the deadline is dropped, whereas the sender's own rejects the mail.
    pub(super) fn resolve(
        self,
        config: &Config,
        max_days: u32,
        sender: &Address,
        recipient: &Address,
    ) -> Result<ResolvedMailOptions, SubmissionRejection> {
        let days = self.days.or_else(|| config.setting(sender, |profile| profile.days));
        if days.is_some_and(|days| !(1..=max_days).contains(&days)) {
            return Err(
                DAYS.rejection(format!("the deadline for accepting the mail must be 1 to {max_days} days"))
            );
        }
        let lifetime = days
            .map_or(seal::Options::default().lifetime, |days| Span::from_seconds(u64::from(days) * 86_400));
        let now = fairpost::now();
        let deadline = match &self.last_day {
            None => Deadline::After(lifetime),
            Some(_) if self.days.is_some() => {
                return Err(LAST_DAY.rejection("give either a last day or a number of days"));
            }
            Some(day) => {
                let zone = config.setting(sender, |profile| profile.time_zone.as_deref()).unwrap_or("UTC");
                let zone = jiff::tz::TimeZone::get(zone).map_err(anyhow::Error::from)?;
                Deadline::at_end_of(day, &zone, now, max_days)
                    .map_err(|problem| LAST_DAY.rejection(problem))?
            }
        };
        let lifetime = deadline.lifetime(now);
        let is_before_deadline = |delay: &DelayAfterSubmission| delay.span().millis() < lifetime.millis();
        if self
            .reminders
            .as_ref()
            .is_some_and(|delays| delays.len() > MAX_REMINDERS || !delays.iter().all(is_before_deadline))
        {
            return Err(REMINDERS.rejection(format!(
                "a mail can have at most {MAX_REMINDERS} reminders, all before its deadline"
            )));
        }
        let mut reminders = self
            .reminders
            .or_else(|| config.setting(sender, |profile| profile.reminders.clone()))
            .unwrap_or_default();
        reminders.retain(is_before_deadline);
        reminders.sort();
        reminders.dedup();

        let is_silent =
            self.notify.or_else(|| config.setting(sender, |profile| profile.notify)) == Some(false);
        // The default for `waive` never drops a second factor or a confirmer that the sender has asked for herself.
        let is_protection_requested = self.factor.is_some()
            || self.confirmer.as_ref().is_some_and(|name| !name.eq_ignore_ascii_case("none"));
        let default_waive = config.setting(sender, |profile| profile.waive);
        let waive = self
            .waive
            .or(default_waive.filter(|waive| *waive == WaivedAuthFactor::Card || !is_protection_requested));
        let validate_factor = |factor| check_factor(factor, config, recipient, is_silent);
        let (factor, missing_factor_rejection) = match (self.factor, default_factor(config, sender)) {
            (Some(requested_factor), _) => (Some(validate_factor(requested_factor)?), None),
            (None, Some(default)) => validate_factor(default)
                .map_or_else(|rejection| (None, Some(rejection)), |factor| (Some(factor), None)),
            (None, None) => (None, None),
        };
        if self.reference.as_ref().is_some_and(|reference| !is_line(reference, 1, MAX_VALUE_CHARS)) {
            return Err(REFERENCE
                .rejection(format!("the value must be one line of 1 to {MAX_VALUE_CHARS} characters")));
        }
        let is_valid_entry = |(key, value): (&String, &String)| {
            is_line(key, 1, MAX_METADATA_KEY_CHARS) && value.chars().count() <= MAX_METADATA_VALUE_CHARS
        };
        if self.metadata.len() > MAX_METADATA_KEYS || !self.metadata.iter().all(is_valid_entry) {
            return Err(METADATA.rejection(format!(
                "the metadata may have at most {MAX_METADATA_KEYS} keys of 1 to {MAX_METADATA_KEY_CHARS} characters, \
                 with values of at most {MAX_METADATA_VALUE_CHARS}"
            )));
        }
        let confirmer =
            self.confirmer.or_else(|| config.setting(sender, |profile| profile.confirmer.clone()));
        let confirmer = confirmer.filter(|name| !name.eq_ignore_ascii_case("none"));
        let confirmer = confirmer.map(|name| check_confirmer(&name, config)).transpose()?;
        let (reference, metadata) = (self.reference, self.metadata);
        let options = MailOptions {
            reminders,
            factor,
            confirmer,
            is_silent,
            mailing: self.mailing,
            copy_to: parse_copy_addresses(&self.copy_to, recipient)?,
            reference,
            metadata,
            recipient_name: self
                .recipient_name
                .and_then(|name| display_name(&name, recipient))
                .unwrap_or_default(),
            sender_language: self.sender_language,
            ..MailOptions::default()
        };
        Ok(ResolvedMailOptions { deadline, waive, options, missing_factor_rejection })
    }
}

fn parse_copy_addresses(lists: &[String], recipient: &Address) -> Result<Vec<String>, SubmissionRejection> {
    let copies = crate::model::read_address_list(&lists.join("\n"), MAX_COPIES);
    let copies = copies.map_err(|error| COPY.rejection(error.to_string()))?;
    Ok(copies.iter().filter(|copy| !is_same(copy, recipient)).map(Address::to_string).collect())
}

fn check_confirmer(name: &str, config: &Config) -> Result<String, SubmissionRejection> {
    if config.pickup_url().is_none() {
        return Err(CONFIRMER.rejection("a confirmation requires pickup pages, and this provider has none"));
    }
    config
        .confirmers
        .keys()
        .find(|configured_name| configured_name.eq_ignore_ascii_case(name))
        .cloned()
        .ok_or_else(|| {
            let configured_names =
                config.confirmers.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            CONFIRMER.rejection(format!(
                "the value must be none, or one of the confirming providers: [{configured_names}]"
            ))
        })
}

fn default_factor(config: &Config, sender: &Address) -> Option<SecondFactor> {
    match config.setting(sender, |profile| profile.factor.as_deref())? {
        "passphrase" => Some(SecondFactor::Passphrase { passphrase: String::new(), is_generated: false }),
        "sms" => Some(SecondFactor::Sms { number: String::new() }),
        other => Some(SecondFactor::Oidc {
            provider: other.strip_prefix("oidc:")?.to_owned(),
            claims: BTreeMap::new(),
        }),
    }
}

fn check_factor(
    factor: SecondFactor,
    config: &Config,
    recipient: &Address,
    are_notifications_off: bool,
) -> Result<SecondFactor, SubmissionRejection> {
    let name = match &factor {
        SecondFactor::Passphrase { .. } => PASSPHRASE,
        SecondFactor::Sms { .. } => SMS,
        SecondFactor::Oidc { .. } => OIDC,
    };
    let require =
        |condition: bool, problem: &str| if condition { Ok(()) } else { Err(name.rejection(problem)) };
    require(
        config.pickup_url().is_some(),
        "a second factor requires pickup pages (web pages for recipients), and this provider has none",
    )?;
    match factor {
        SecondFactor::Passphrase { passphrase, .. } if passphrase.is_empty() => {
            require(
                !are_notifications_off,
                "a generated passphrase would be mailed to the sender in a notification, but notifications are off: \
                 give a passphrase of your own",
            )?;
            Ok(SecondFactor::generated_passphrase())
        }
        SecondFactor::Passphrase { ref passphrase, .. } => {
            let is_usable =
                is_line(&spelling::normalize_spelling(passphrase), MIN_PASSPHRASE_CHARS, MAX_VALUE_CHARS);
            require(
                is_usable,
                &format!(
                    "the passphrase must have {MIN_PASSPHRASE_CHARS} to {MAX_VALUE_CHARS} characters besides spaces \
                     and hyphens"
                ),
            )?;
            Ok(factor)
        }
        SecondFactor::Sms { number } => {
            require(config.sms.is_some(), "this provider sends no SMS, so choose another second factor")?;
            let number = spelling::phone_number(&number);
            Ok(SecondFactor::Sms { number: number.ok_or_else(|| name.rejection(MISSING_NUMBER_MESSAGE))? })
        }
        SecondFactor::Oidc { provider, mut claims } => {
            let configured_names = config.oidc.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let provider = config
                .oidc
                .keys()
                .find(|configured_name| configured_name.eq_ignore_ascii_case(&provider))
                .cloned();
            let provider = provider.ok_or_else(|| {
                name.rejection(format!(
                    "the value must name one of the configured OpenID providers: [{configured_names}]"
                ))
            })?;
            let are_usable = claims
                .iter()
                .all(|(name, value)| is_line(name, 1, MAX_VALUE_CHARS) && is_line(value, 1, MAX_VALUE_CHARS));
            require(
                are_usable && claims.len() <= MAX_CLAIMS,
                &format!("the login may require at most {MAX_CLAIMS} OpenID claims, each with a value"),
            )?;
            if let Some(problem) =
                claims.iter().find_map(|(name, value)| spelling::claim_problem(name, value))
            {
                return Err(name.rejection(problem));
            }
            if claims.is_empty() {
                claims.insert("email".to_owned(), recipient.to_string());
            }
            // Many OpenID providers let a user enter an address without verifying it.
            if claims.contains_key("email") {
                claims.entry("email_verified".to_owned()).or_insert_with(|| "true".to_owned());
            }
            Ok(SecondFactor::Oidc { provider, claims })
        }
    }
}

fn is_line(text: &str, min_chars: usize, max_chars: usize) -> bool {
    (min_chars..=max_chars).contains(&text.chars().count()) && !text.chars().any(char::is_control)
}

/// Sanitizes a display name for showing next to its owner's address; `None` if it imitates another address.
pub(super) fn display_name(name: &str, owner: &Address) -> Option<String> {
    let name = sanitized_line(name, MAX_NAME_CHARS);
    // NFKC turns the wide and the small at sign into the usual one.
    let normalized = name.nfkc().collect::<String>().to_lowercase();
    if normalized.trim_matches(['\'', '"', '<', '>']).eq_ignore_ascii_case(owner.as_str()) {
        return Some(String::new());
    }
    let is_address = normalized.split_once('@').is_some_and(|(_, domain)| domain.contains(['.', '\u{3002}']));
    (!is_address).then_some(name)
}
